name: cluster
description: Prepares a machine for `cargo verify`.
inputs:
  cache:
    description: The name of the cache of Go programs. Jobs that need the same programs share one.
    required: true
  save:
    description: Whether this job saves that cache.
    default: "true"
runs:
  using: composite
  steps:
    - uses: ./.github/actions/rust
      with:
        cache: verify
    - id: go
      uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
      with:
        go-version: "1.27"
        cache: false # the built programs are cached instead
    - id: key
      run: echo "key=programs-${{ inputs.cache }}-${{ steps.go.outputs.go-version }}-${{ hashFiles('tests/cluster/programs/**', 'tests/cluster/src/programs.rs', 'tests/cluster/src/packages.rs') }}" >> "$GITHUB_OUTPUT"
      shell: bash
    - if: inputs.save == 'true'
      uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      with:
        path: ~/.cache/quorate/programs
        key: ${{ steps.key.outputs.key }}
    - if: inputs.save != 'true'
      uses: actions/cache/restore@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      with:
        path: ~/.cache/quorate/programs
        key: ${{ steps.key.outputs.key }}
    - name: Adapt the machine
      # Docker makes the kernel drop packets between the nodes, which share a bridge. Ubuntu restricts the user
      # namespaces in which tests fill a volume, and run the guard as process 1.
      run: |
        sudo iptables --policy FORWARD ACCEPT
        sudo ip6tables --policy FORWARD ACCEPT
        sudo sysctl --write kernel.apparmor_restrict_unprivileged_userns=0
      shell: bash
