"""The loop disks under a copy's volumes, which can lose power, fill up and fail."""
