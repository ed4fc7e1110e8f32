name: rust
description: Installs the toolchain of rust-toolchain.toml and restores the compiled dependencies.
inputs:
  cache:
    description: The name of the cache. Jobs that compile the same things share one.
    required: true
runs:
  using: composite
  steps:
    - run: rustup toolchain install --no-self-update
      shell: bash
    - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      with:
        path: |
          ~/.cargo/registry/cache
          ~/.cargo/registry/index
          target
        key: rust-${{ inputs.cache }}-${{ runner.os }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml', '.cargo/config.toml') }}
