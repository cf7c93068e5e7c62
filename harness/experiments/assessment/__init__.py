"""The assessment: each ordinary failure of each data service, played alone on a healthy system."""
