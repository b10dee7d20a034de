/** Tests that the small parser which reads `--memory` at startup agrees with the full configuration loader. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, it } from "vitest";
import { memorySetting } from "../../../src/cli/base/memory-setting.ts";
import { loadConfig } from "../../../src/config/config.ts";

const directory = mkdtempSync(join(tmpdir(), "jangada-memory-"));
const file = join(directory, "jangada.yml");
writeFileSync(file, "memory: 300MiB\n");
afterAll(() => rmSync(directory, { recursive: true }));

it.each<[string, string[], NodeJS.ProcessEnv, number | null]>([
  ["nothing", ["--mqtt-port", "1"], {}, null],
  ["the last flag", ["--memory=1G", "--allow-anonymous", "--memory", "256m"], { JANGADA_MEMORY: "1G" }, 256],
  ["a variable", ["--config", file], { JANGADA_MEMORY: "512Mi" }, 512],
  ["a file", ["--config", file], { JANGADA_MEMORY: "" }, 300],
  ["a file that a variable names", [], { JANGADA_CONFIG: file }, 300],
])(
  "the startup parser for --memory and the full configuration loader read the same size from %s",
  async (_source, argv, environment, mib) => {
    const memoryBytes = mib && mib * 2 ** 20;
    expect(await memorySetting(["serve", ...argv], environment)).toBe(memoryBytes);
    expect(loadConfig({ argv, environment, readFile: readFileSync })).toMatchObject({ memoryBytes });
  },
);

it.each([
  ["--memory=256", /128MiB or more/],
  ["--memory=lots", /128MiB or more/],
  ["--memory", /--memory/],
  ["--config=missing.yml", /no such file/],
])(
  "the startup parser for --memory ignores the invalid %s, and the full configuration loader reports it",
  async (flag, error) => {
    expect(await memorySetting([flag], {})).toBeNull();
    expect(() => loadConfig({ argv: [flag], environment: {}, readFile: readFileSync })).toThrow(error);
  },
);
