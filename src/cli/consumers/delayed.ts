/** `jangada delayed`: lists and cancels delayed messages and schedules. */

import type * as Wire from "../../../clients/js/src/wire.ts";
import { formatExactBytes } from "../../../common/units.ts";
import { ConfigError } from "../../base/errors.ts";
import { printable, toggle } from "../../config/kinds.ts";
import { type CliCommand, type Given, jsonOption } from "../base/command.ts";
import { timeText } from "../base/describe.ts";
import { counted, report } from "../base/output.ts";
import { verbCommand } from "../base/verbs.ts";
import { call, rowsOf } from "../remote/api.ts";
import { nodeOptions, selectNode } from "../remote/select-node.ts";

/**
 * How long `jangada delayed clear` waits for the node's response. The node cancels delayed messages a
 * thousand per Raft commit, so clearing a million of them takes a long time.
 */
const CLEARING_MS_MAX = 600_000;

const options = {
  of: {
    kind: printable("USER"),
    isGuard: true,
    help: "only the messages published by this user; use @anonymous for unauthenticated clients",
  },
  stopped: {
    kind: toggle(),
    help: "ls: only the messages that cannot be published because a permission or the topic is missing",
  },
  yes: { kind: toggle(), help: "clear: really cancel the messages, instead of only counting them" },
  json: jsonOption,
  ...nodeOptions,
};

type DelayedOptions = Given<typeof options>;

export const delayedCommand: CliCommand = verbCommand({
  name: "delayed",
  usage: "delayed ls|rm|clear [TOPIC KEY]",
  summary: "list and cancel delayed messages and schedules",
  options,
  verbs: {
    ls: { takes: ["[FILTER]"], flags: ["of", "stopped"], run: list },
    rm: { takes: ["TOPIC", "KEY"], flags: ["of"], run: remove },
    clear: { takes: ["[FILTER]"], flags: ["of", "yes"], run: clear },
  },
  help: `Subcommands:
  delayed ls [FILTER]      list topic, key, next due time, size and any schedule, soonest first
  delayed rm TOPIC KEY     cancel a delayed message or a schedule
  delayed clear [FILTER]   count the messages that match FILTER or --of; --yes cancels them

A user lists and cancels only their own messages, and an administrator those of all users.`,
  advice: [[["key", "topic"], "topic and key are arguments: jangada delayed rm lamp/off hall"]],
  check(verb, args, given) {
    if (verb === "clear" && args.length === 0 && given.of === undefined)
      throw new ConfigError("delayed clear needs FILTER or --of USER; the filter '#' stands for all topics");
  },
  target: selectNode,
});

async function list(base: URL, [filter]: readonly string[], given: DelayedOptions): Promise<void> {
  const query = { topic: filter, user: given.of, stopped: given.stopped };
  const shape = { topic: "string", key: "string", due: "number" } as const;
  for await (const row of rowsOf<Wire.DelayedMessage>(base, { path: "delayed", query }, shape)) {
    const { topic, key, due, bytes, user, every, cron, zone, stopped } = row;
    const cells = [topic, key, timeText(due), formatExactBytes(bytes)];
    if (user) cells.push(`user ${user}`);
    if (every) cells.push(`every ${every}`);
    if (cron) cells.push(`cron ${cron} (${zone})`);
    if (stopped) cells.push(`stopped: ${stopText(stopped, user)}`);
    await report(given, row, [cells]);
  }
}

function stopText(reason: string, user: string | null): string {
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
  await call(base, "DELETE delayed", {}, { query: { topic, key, user: given.of } });
  await report(given, { topic, key }, [`cancelled ${key} of ${topic}`]);
}

async function clear(base: URL, [filter]: readonly string[], given: DelayedOptions): Promise<void> {
  const query = { topic: filter, user: given.of, preview: String(!given.yes) };
  const asked = { query, responseMsMax: CLEARING_MS_MAX };
  const response = await call<Wire.ClearedDelayed>(base, "DELETE delayed/all", { messages: "number" }, asked);
  const all = `${counted(response.messages, "delayed message")} (${formatExactBytes(response.bytes)})`;
  await report(given, response, [given.yes ? `cancelled ${all}` : `nothing cancelled: --yes cancels ${all}`]);
}
