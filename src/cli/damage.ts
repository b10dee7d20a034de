/**
 * `jangada damage`: lists a running node's corrupt files, and discards the messages that cannot be recovered.
 */

import type * as Wire from "../../clients/js/src/wire.ts";
import { toggle } from "../config/kinds.ts";
import { DAMAGE_ADVICE, damageText } from "../services/overview/health/damage.ts";
import type { CliCommand, Given } from "./base/command.ts";
import { ClientFailure } from "./base/failure.ts";
import { oneLine, print } from "./base/output.ts";
import { verbCommand } from "./base/verbs.ts";
import { call } from "./remote/api.ts";
import { damageOf } from "./remote/node-facts.ts";
import { nodeOptions, selectNode } from "./remote/select-node.ts";

const options = {
  yes: { kind: toggle(), help: "give-up: discard the messages; without this flag, they are only listed" },
  json: { kind: toggle(), help: "ls: print one line of JSON for each file" },
  ...nodeOptions,
};

type DamageOptions = Given<typeof options>;

export const damage: CliCommand = verbCommand({
  name: "damage",
  usage: "damage ls|give-up",
  summary: "list a node's corrupt messages, or discard those that cannot be recovered",
  options,
  verbs: {
    ls: { takes: [], flags: ["json"], run: list },
    "give-up": { takes: [], flags: ["yes"], run: giveUp },
  },
  help: `Subcommands:
  damage ls        list the corrupt files that the node has found, and the messages in them
  damage give-up   discard the corrupt messages that have no intact copy; subscribers see a gap

A member of a cluster repairs itself from the others. To make a node verify all its files now, run
jangada doctor --check-data.`,
  target: selectNode,
});

function holeLines({ messages, holes }: Wire.GivenUp): string {
  const lines = holes.map(
    (hole) =>
      `  ${hole.topic ?? "(topics unknown)"}: ${hole.messages} from ${hole.firstId} to ${hole.lastId}`,
  );
  const unnamed = holes.reduce((left, hole) => left - hole.messages, messages);
  if (unnamed > 0) lines.push(`  and ${unnamed} more`);
  return lines.map((line) => `${oneLine(line)}\n`).join("");
}

async function list(base: URL, _args: readonly string[], { json }: DamageOptions): Promise<void> {
  const { nodeId, files } = await damageOf(base);
  if (files.length === 0 && json !== true) await print(`node ${oneLine(nodeId)} has found no damage\n`);
  for (const file of files) {
    const text = `${oneLine(damageText(file, nodeId))}\n${holeLines(file)}${DAMAGE_ADVICE[file.state]}`;
    await print(`${json === true ? JSON.stringify(file) : text}\n`);
  }
}

async function giveUp(base: URL, _args: readonly string[], { yes }: DamageOptions): Promise<void> {
  const { nodeId, files: all } = await damageOf(base);
  const files = all.filter(({ messages }) => messages > 0);
  if (files.length === 0) return print(`node ${oneLine(nodeId)} has found no damaged messages\n`);
  if (yes !== true) {
    for (const file of files) await print(`${oneLine(damageText(file, nodeId))}\n${holeLines(file)}`);
    throw new ClientFailure(
      "give_up_refused",
      "nothing was changed: add --yes to give these messages up for good",
    );
  }
  for (const { path, messages } of files) {
    const body: Wire.GiveUp = { nodeId, path, messages };
    const lost = await call<Wire.GivenUp>(base, "POST damage/give-up", { holes: "array" }, { body });
    await print(`replaced ${oneLine(path)}; messages given up: ${lost.messages}\n${holeLines(lost)}`);
  }
}
