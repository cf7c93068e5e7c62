name: Splitbrain
description: Run a fault-injection test, fail the job unless the verdict is VALID, and keep the report.
branding:
  icon: zap
  color: red

inputs:
  arguments:
    description: >-
      The arguments of `splitbrain run`, such as `compose.yaml --env-file ci.env` to assess a disposable copy of that file, or
      `compose.yaml -- pytest tests/e2e` to record and test those tests' requests on such a copy.
      Quotes group words as in a shell, but nothing is expanded. Pass passwords in the step's `env`.
    required: true
  extras:
    description: Further client libraries to install, separated by commas. Only `opensearch` and `s3` need that.
    default: ""
  working-directory:
    description: The folder that relative paths in the arguments refer to.
    default: .
  artifact-name:
    description: The name of the artifact with the run folder. It must be unique within a workflow run.
    default: splitbrain-report
  python-version:
    description: The Python that Splitbrain is installed for. Later steps keep their own.
    default: "3.12"

outputs:
  verdict:
    description: VALID, INVALID or UNKNOWN, or ERROR if nothing was tested.
    value: ${{ steps.test.outputs.verdict }}
  folder:
    description: The store that the artifact is made from, with the run folder and its report.html.
    value: ${{ steps.test.outputs.folder }}

runs:
  using: composite
  steps:
    - id: python
      uses: actions/setup-python@v7
      with:
        python-version: ${{ inputs.python-version }}
        update-environment: false
    - id: install
      shell: bash
      env:
        ACTION_PYTHON: ${{ steps.python.outputs.python-path }}
        ACTION_EXTRAS: ${{ inputs.extras }}
      run: exec "$ACTION_PYTHON" -P "$GITHUB_ACTION_PATH/tools/action.py" install
    - id: test
      shell: bash
      working-directory: ${{ inputs.working-directory }}
      env:
        ACTION_PYTHON: ${{ steps.install.outputs.python }}
        ACTION_ARGUMENTS: ${{ inputs.arguments }}
      run: exec "$ACTION_PYTHON" -P "$GITHUB_ACTION_PATH/tools/action.py" run
    - id: clean-up
      if: ${{ always() && steps.test.outputs.unfinished != '' }}
      shell: bash
      env:
        ACTION_PYTHON: ${{ steps.install.outputs.python }}
        ACTION_UNFINISHED: ${{ steps.test.outputs.unfinished }}
      run: exec "$ACTION_PYTHON" -P "$GITHUB_ACTION_PATH/tools/action.py" clean-up
    - if: ${{ always() && steps.test.outputs.folder != '' }}
      uses: actions/upload-artifact@v7
      with:
        name: ${{ inputs.artifact-name }}
        path: ${{ steps.test.outputs.folder }}
        if-no-files-found: ignore
