/** Tests the table of features: what is derived from a command's declaration, and rules that the compiler cannot check. */
import { readdirSync, readFileSync } from "node:fs";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { codeTable } from "../../../src/commands/code-table.ts";
import { ACTOR } from "../../../src/commands/format.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { COMMAND_RULES, rulesOf } from "../../../src/state-machine/features.ts";
import { anyCommand, encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { Driver } from "./driver.ts";

const COMMANDS: readonly Command[] = await fc.sample(anyCommand, { numRuns: 2_000, seed: 1 });

/** The kinds of command that release 1.3.0 has. This list never grows. */
const KINDS_OF_VERSION_11 = new Set(
  `ack admit-edge adopt-behaviour announce-clients bury cancel-delay change-access claim-push close-session
  correct-dates count-downtime create-topic delay delete-consumer delete-topic displace-session
  end-presence end-topics erase-letters fill fill-lanes forget-topic genesis hold-presence import log-out
  measure-budgets mute-alarm node-down node-up open-session progress publish pull put-consumer receive
  recur release release-presence remove-alarm remove-retention reply report-push restart-silences
  restore-tokens revoke-tokens set-alarm set-retention set-share steer-job subscribe tick transaction
  unsubscribe update-topic watch-topics`.split(/\s+/),
);

it("the codec's property tests generate every kind of command", () => {
  const tried = new Set(COMMANDS.map(rulesOf));
  expect(COMMAND_RULES.filter((rules) => !tried.has(rules)).map(({ codec }) => codec.code)).toEqual([]);
});

describe("the cluster version that a command needs", () => {
  it("is declared by every command that release 1.3.0 does not have", () => {
    const undeclared = COMMANDS.filter((command) => rulesOf(command).since === undefined);
    expect(undeclared.map(({ kind }) => kind).filter((kind) => !KINDS_OF_VERSION_11.has(kind))).toEqual([]);
  });

  it("is the first whose nodes can decode that command", () => {
    const driver = new Driver();
    for (let clusterVersion = 1; clusterVersion <= NEWEST_CLUSTER_VERSION; clusterVersion += 1) {
      driver.apply({ kind: "adopt-behaviour", clusterVersion });
      for (const command of COMMANDS) {
        const version = encodeEnvelope(envelopeOf(command))[0]!;
        expect(version).toBeLessThanOrEqual(NEWEST_CLUSTER_VERSION);
        expect(driver.machine.supports(command), command.kind).toBe(version <= clusterVersion);
      }
    }
  });
});

type Coded = Parameters<typeof codeTable>[0];

it.each<[string, Coded]>([
  ["the same byte", [{ code: [0x48] }, { code: [0x48] }]],
  ["the same two bytes", [{ code: [0x48, 1] }, { code: [0x48, 1] }]],
  ["a byte that also starts a two-byte code", [{ code: [0x48, 0] }, { code: [0x48] }]],
  ["another command's byte with a flag set", [{ code: [0x01], flagBits: 0x08 }, { code: [0x09] }]],
  ["the byte of an actor", [{ code: [ACTOR] }]],
  ["a zero byte", [{ code: [0] }]],
])("the code table rejects a command whose code is %s", (_, codecs) => {
  expect(() => codeTable(codecs)).toThrow(/the code/);
});

it("the examples in docs/contributing/adding-a-command.md match the source code of delays and consumers", () => {
  const root = new URL("../../../", import.meta.url);
  const folder = new URL("src/state-machine/", root);
  const flat = (text: string): string => text.replace(/\s+/g, " ");
  const code = readdirSync(folder, { recursive: true, encoding: "utf8" })
    .filter((name) => /^(delays|consumers)\/.*\.ts$/.test(name))
    .map((name) => flat(readFileSync(new URL(name, folder), "utf8")))
    .join("");
  const page = readFileSync(new URL("docs/contributing/adding-a-command.md", root), "utf8");
  const blocks = Array.from(page.matchAll(/^```ts\n(.*?)\n```/gms), ([, block = ""]) => flat(block));
  expect(blocks).toHaveLength(5);
  expect(blocks.filter((block) => !code.includes(block))).toEqual([]);
});
