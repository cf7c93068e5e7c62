name: test
on: [push, pull_request]
jobs:
  test:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.12"
      - run: pip install pytest ./splitbrain-*.whl
      - run: pytest --junitxml=junit.xml --splitbrain-store=runs
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: runs
          path: |
            junit.xml
            runs
