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
      vitest:
        patterns: [vitest, "@vitest/*"]
      patches:
        update-types: [patch]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
