/** `jangada damage`: the damaged files of one running node. */
import { toggle } from "../config/kinds.js";
import {
  DAMAGE_ADVICE,
  type DamagedFileRow,
  damagedFile,
  damageReport,
  damageText,
} from "../services/overview/damage.js";
import { call } from "./access/api.js";
import { type CliCommand, type Given, optionsHelp, readArguments } from "./base/command.js";
import { ClientFailure } from "./base/failure.js";
import { oneLine, print } from "./base/output.js";
import { askedVerb, type Verb, type Verbs } from "./base/verbs.js";
import { logIn, nodeOptions } from "./remote/log-in.js";

const options = {
  yes: { kind: toggle(), help: "give-up: really do it; without this flag, the messages are only listed" },
  json: { kind: toggle(), help: "ls: print one line of JSON for each file" },
  ...nodeOptions,
};

type DamageOptions = Given<typeof options>;

const verbs: Verbs<DamageOptions> = {
  command: "damage",
  words: new Map<string, Verb<DamageOptions>>([
    ["ls", { takes: [], run: list }],
    ["give-up", { takes: [], run: giveUp }],
  ]),
  onlyWith: { yes: ["give-up"], json: ["ls"] },
};

export const damage: CliCommand = {
  name: "damage",
  usage: "damage ls|give-up",
  summary: "list a node's damaged messages, or go on without them",
  options,
  verbs,
  details: () => `Subcommands:
  damage ls        list the damaged files that the node has found, and the messages in them
  damage give-up   drop the damaged messages of which there is no sound copy; readers get a gap

A member of a cluster repairs itself from the others. To make a node read all its files now, run
jangada doctor --check-data.

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options);
    const { verb, args } = askedVerb(verbs, positionals, given);
    await verb.run(await logIn(given), args, given);
    return 0;
  },
};

function holeLines({ messages, holes }: Pick<DamagedFileRow, "messages" | "holes">): string {
  const lines = holes.map(
    (hole) =>
      `  ${hole.topic ?? "(topics unknown)"}: ${hole.messages} from ${hole.firstId} to ${hole.lastId}`,
  );
  const unnamed = holes.reduce((left, hole) => left - hole.messages, messages);
  if (unnamed > 0) lines.push(`  and ${unnamed} more`);
  return lines.map((line) => `${oneLine(line)}\n`).join("");
}

async function list(base: URL, _args: readonly string[], { json }: DamageOptions): Promise<void> {
  const { nodeId, files } = await call(base, "GET damage", damageReport);
  if (files.length === 0 && json !== true) await print(`node ${oneLine(nodeId)} has found no damage\n`);
  for (const file of files) {
    const text = `${oneLine(damageText(file, nodeId))}\n${holeLines(file)}${DAMAGE_ADVICE[file.state]}`;
    await print(`${json === true ? JSON.stringify(file) : text}\n`);
  }
}

async function giveUp(base: URL, _args: readonly string[], { yes }: DamageOptions): Promise<void> {
  const { nodeId, files: all } = await call(base, "GET damage", damageReport);
  const files = all.filter(({ messages }) => messages > 0);
  if (files.length === 0) return print(`node ${oneLine(nodeId)} has found no damaged messages\n`);
  if (yes !== true) {
    for (const file of files) await print(`${oneLine(damageText(file, nodeId))}\n${holeLines(file)}`);
    throw new ClientFailure(
      "give_up_refused",
      "nothing was changed: add --yes to give these messages up for good",
    );
  }
  const shape = damagedFile.pick({ messages: true, holes: true });
  for (const { path, messages } of files) {
    const lost = await call(base, "POST damage/give-up", shape, { body: { nodeId, path, messages } });
    await print(`replaced ${oneLine(path)}; messages given up: ${lost.messages}\n${holeLines(lost)}`);
  }
}
