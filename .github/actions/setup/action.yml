name: Set up a runner
description: Installs Rust and micromamba, and makes room. `cargo xtask` installs the rest.
runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3
      with:
        init-shell: none
    - shell: bash
      run: |
        rustup toolchain install
        sudo rm -rf /usr/local/lib/android /usr/share/dotnet
