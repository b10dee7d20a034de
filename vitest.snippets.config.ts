import { defineConfig } from "vitest/config";

export default defineConfig({
  test: {
    include: ["test/snippets/**/*.snippet.ts"],
    testTimeout: 240_000,
    hookTimeout: 60_000,
    maxConcurrency: 8,
    passWithNoTests: true,
  },
});
