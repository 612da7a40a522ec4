name: Prepare
description: Gives a container with Debian 12 and Rust what our scripts expect of a machine.

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      with:
        init-shell: none
        generate-run-shell: false
    - run: .ci/prepare
      shell: bash
