name: Set up a runner
description: Installs Rust and micromamba, and makes room. `cargo xtask` installs the rest.
runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    - shell: bash
      run: |
        rustup toolchain install
        sudo rm -rf /usr/local/lib/android /usr/share/dotnet
