/** `jangada delayed`: the messages that wait to be published. */
import { formatBytes } from "../../config/units.js";
import { jsonOption, report } from "../access/api.js";
import { type CliCommand, type Given, optionsHelp, readArguments } from "../base/command.js";
import { askedVerb, type Verbs } from "../base/verbs.js";
import { rowsOf, timeText } from "../remote/answers.js";
import { address, request } from "../remote/http.js";
import { logIn, nodeOptions } from "../remote/log-in.js";
import { explained } from "./api.js";

const options = { json: jsonOption, ...nodeOptions };

type DelayedOptions = Given<typeof options>;

const verbs: Verbs<DelayedOptions> = {
  command: "delayed",
  words: new Map([
    ["ls", { takes: ["[FILTER]"], run: list }],
    ["rm", { takes: ["TOPIC", "KEY"], run: remove }],
  ]),
  onlyWith: {},
};

export const delayed: CliCommand = {
  name: "delayed",
  usage: "delayed ls|rm [TOPIC KEY]",
  summary: "list and cancel delayed messages",
  options,
  verbs,
  details: () => `Subcommands:
  delayed ls [FILTER]    list the waiting messages with topic, key, due time and size, soonest first
  delayed rm TOPIC KEY   cancel a waiting message

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options, [
      [["key", "topic"], "topic and key are arguments: jangada delayed rm lamp/off hall"],
    ]);
    const { verb, args } = askedVerb(verbs, positionals, given);
    const base = await logIn(given);
    await verb.run(base, args, given).catch((failure: unknown) => {
      throw explained(failure, base, "delays");
    });
    return 0;
  },
};

export function cancelDelayed(base: URL, topic: string, key: string): Promise<string> {
  return request(address(base, "delayed", { topic, key }), { method: "DELETE" });
}

async function list(base: URL, [filter]: readonly string[], given: DelayedOptions): Promise<void> {
  for await (const row of rowsOf(base, "delayed", { topic: filter })) {
    const { topic, key, due, bytes, user } = row;
    const cells = [String(topic), String(key), timeText(Number(due)), formatBytes(Number(bytes))];
    await report(given, row, [user ? [...cells, `user ${user}`] : cells]);
  }
}

async function remove(
  base: URL,
  [topic = "", key = ""]: readonly string[],
  given: DelayedOptions,
): Promise<void> {
  await cancelDelayed(base, topic, key);
  await report(given, { topic, key }, [`cancelled ${key} of ${topic}`]);
}
