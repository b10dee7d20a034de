/** Checks that the pages that a household reads first mention what it would otherwise miss. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../load/lib/paths.ts";

const read = (path: string): string => readFileSync(join(repositoryRoot(), path), "utf8");

it("the mosquitto guide gives the default retention before its steps", () => {
  expect(read("docs/devices/mosquitto.md").split("\n## ")[0]).toContain("a fifth of the disk");
});

it("the README names the terminal chat", () => {
  expect(read("README.md")).toContain("jangada chat");
});
