import { defineConfig } from "vitest/config";

export default defineConfig({
  test: {
    include: ["test/browser/**/*.test.ts"],
    // As in vitest.config.ts.
    env: { NODE_EXTRA_CA_CERTS: "" },
    testTimeout: 120_000,
    hookTimeout: 120_000,
    // Of a machine with two cores: the tests wait for browsers that wait.
    maxWorkers: 3,
  },
});
