version: 2
updates:
  - package-ecosystem: npm
    directories: [/, /clients/js, /site]
    schedule:
      interval: weekly
    versioning-strategy: increase
    groups:
      # The bundled lmdb and its binary packages must have the same version.
      lmdb:
        patterns: [lmdb, "@lmdb/*"]
      argon2:
        patterns: ["@node-rs/argon2*"]
      vitest:
        patterns: [vitest, "@vitest/*"]
      patches:
        update-types: [patch]
    ignore:
      # These types follow the oldest supported Node.
      - dependency-name: "@types/node"
        update-types: ["version-update:semver-major"]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
