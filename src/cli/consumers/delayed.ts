/** `jangada delayed`: the messages that wait to be published. */

import { ConfigError } from "../../base/errors.js";
import { printable, toggle } from "../../config/kinds.js";
import { formatBytes } from "../../config/units.js";
import { jsonOption, report } from "../access/api.js";
import { type CliCommand, type Given, optionsHelp, readArguments } from "../base/command.js";
import { askedVerb, type Verbs } from "../base/verbs.js";
import { rowsOf, timeText } from "../remote/answers.js";
import { address, fieldsOf, jsonOf, request } from "../remote/http.js";
import { logIn, nodeOptions } from "../remote/log-in.js";
import { explained } from "./api.js";

/** Cancelling a million messages takes a thousand commits. */
const CLEARING_MS_MAX = 600_000;

const options = {
  of: {
    kind: printable("USER"),
    isGuard: true,
    help: "ls, clear: only the messages that this user has delayed; @anonymous stands for clients without a login",
  },
  stopped: {
    kind: toggle(),
    help: "ls: only the messages that cannot be published, for lack of a right or a topic",
  },
  yes: { kind: toggle(), help: "clear: really cancel the messages, instead of only counting them" },
  json: jsonOption,
  ...nodeOptions,
};

type DelayedOptions = Given<typeof options>;

const verbs: Verbs<DelayedOptions> = {
  command: "delayed",
  words: new Map([
    ["ls", { takes: ["[FILTER]"], run: list }],
    ["rm", { takes: ["TOPIC", "KEY"], run: remove }],
    ["clear", { takes: ["[FILTER]"], run: clear }],
  ]),
  onlyWith: { of: ["ls", "clear"], stopped: ["ls"], yes: ["clear"] },
};

export const delayed: CliCommand = {
  name: "delayed",
  usage: "delayed ls|rm|clear [TOPIC KEY]",
  summary: "list and cancel delayed messages and schedules",
  options,
  verbs,
  details: () => `Subcommands:
  delayed ls [FILTER]      list topic, key, next due time, size and any schedule, soonest first
  delayed rm TOPIC KEY     cancel a waiting message, or end a schedule
  delayed clear [FILTER]   count those of a filter or a user (--of); --yes cancels them

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options, [
      [["key", "topic"], "topic and key are arguments: jangada delayed rm lamp/off hall"],
    ]);
    const { verb, args } = askedVerb(verbs, positionals, given);
    if (verb.run === clear && args.length === 0 && given.of === undefined)
      throw new ConfigError("delayed clear needs FILTER or --of USER; the filter '#' stands for all topics");
    const base = await logIn(given);
    await verb.run(base, args, given).catch((failure: unknown) => {
      throw explained(failure, base, verb.run === clear ? "`delayed clear`" : "delays");
    });
    return 0;
  },
};

export function cancelDelayed(base: URL, topic: string, key: string): Promise<string> {
  return request(address(base, "delayed", { topic, key }), { method: "DELETE" });
}

async function list(base: URL, [filter]: readonly string[], given: DelayedOptions): Promise<void> {
  for await (const row of rowsOf(base, "delayed", {
    topic: filter,
    user: given.of,
    stopped: given.stopped ? "true" : undefined,
  })) {
    const { topic, key, due, bytes, user, every, cron, zone, stopped } = row;
    // A node of an older release ignores the parameter.
    if (given.stopped && !stopped) continue;
    const cells = [String(topic), String(key), timeText(Number(due)), formatBytes(Number(bytes))];
    if (user) cells.push(`user ${user}`);
    if (every) cells.push(`every ${every}`);
    if (cron) cells.push(`cron ${cron} (${zone})`);
    if (stopped) cells.push(`stopped: ${stopText(stopped, user)}`);
    await report(given, row, [cells]);
  }
}

function stopText(reason: unknown, user: unknown): string {
  if (reason === "topic_not_found") return "the topic does not exist";
  return user === ""
    ? "it was made without a login; send it again as a user who may write the topic"
    : "its user may not write the topic";
}

async function remove(
  base: URL,
  [topic = "", key = ""]: readonly string[],
  given: DelayedOptions,
): Promise<void> {
  await cancelDelayed(base, topic, key);
  await report(given, { topic, key }, [`cancelled ${key} of ${topic}`]);
}

async function clear(base: URL, [filter]: readonly string[], given: DelayedOptions): Promise<void> {
  const url = address(base, "delayed/all", { topic: filter, user: given.of, preview: String(!given.yes) });
  const answer = fieldsOf(jsonOf(await request(url, { method: "DELETE" }, CLEARING_MS_MAX)));
  const { messages, bytes } = answer;
  const all = `${messages} delayed ${messages === 1 ? "message" : "messages"} (${formatBytes(Number(bytes))})`;
  await report(given, answer, [given.yes ? `cancelled ${all}` : `nothing cancelled: --yes cancels ${all}`]);
}
