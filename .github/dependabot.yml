version: 2
updates:
  - package-ecosystem: cargo
    directory: /
    schedule:
      interval: weekly
    groups:
      compatible:
        update-types: [minor, patch]
    ignore:
      # These decide stored or wire bytes, or what a replica executes. CONTRIBUTING.md explains how to update them.
      - dependency-name: rusqlite
      - dependency-name: libsqlite3-sys
      - dependency-name: openraft
      - dependency-name: croner
      - dependency-name: bincode
      - dependency-name: sled
      - dependency-name: redb
        update-types: [version-update:semver-major]
      # wasmtime 48 has long-term support. The other two must be the versions that it uses.
      - dependency-name: wasmtime
        update-types: [version-update:semver-major]
      - dependency-name: wasmparser
        update-types: [version-update:semver-major, version-update:semver-minor]
      - dependency-name: wasm-encoder
        update-types: [version-update:semver-major, version-update:semver-minor]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
  - package-ecosystem: docker
    directory: /deploy
    schedule:
      interval: monthly
