/** `jangada topics`: lists, creates, shows, deletes, erases and exports topics over HTTP. */

import { setTimeout as wait } from "node:timers/promises";
import type { Topic } from "../../clients/js/src/administration/topics.ts";
import { hasCode } from "../../clients/js/src/base/errors.ts";
import type * as Wire from "../../clients/js/src/wire.ts";
import { formatBytes } from "../../common/format.ts";
import { ConfigError } from "../base/errors.ts";
import { erasedLettersText, removalsText, removesAny } from "../base/texts/removals.ts";
import { bytes, duration, oneOf, text, toggle } from "../config/kinds.ts";
import type { CliCommand, Given } from "./base/command.ts";
import { formatFields } from "./base/describe.ts";
import { ClientFailure } from "./base/failure.ts";
import { counted, oneLine, print, report } from "./base/output.ts";
import { reportUnchanged } from "./base/repeats.ts";
import { verbCommand } from "./base/verbs.ts";
import { exportOf } from "./pub/export.ts";
import { recordLine } from "./pub/records.ts";
import { call, clientOf, consistencyOf, rowsOf } from "./remote/api.ts";
import { confirmLoss, countRemovals } from "./remote/confirmation.ts";
import { topicPath } from "./remote/http.ts";
import { nodeOptions, selectNode } from "./remote/select-node.ts";
import { FEW_BYTES, inForceLines } from "./retention.ts";

const options = {
  prefix: {
    kind: text("PREFIX"),
    isGuard: true,
    help: "ls, delete: only the topics whose names start with this prefix",
  },
  sort: {
    kind: { ...oneOf(["name", "messagesIn", "bytesIn", "messages", "bytes"]), placeholder: "FIGURE" },
    help: "ls: sort by messagesIn, bytesIn, messages or bytes, highest first",
  },
  yes: {
    kind: toggle(),
    help: "delete: do not ask before removing imported readings or dead letters; with --prefix, really delete the topics, instead of only counting them",
  },
  erase: { kind: toggle(), help: "delete: also erase the payloads from all members' files now" },
  local: {
    kind: toggle(),
    help: "ls, show: read this node's local state, which works without a leader but may be stale",
  },
  "retention-age": { kind: duration(1), help: "create: how long the topic keeps its messages, such as 1h" },
  "retention-bytes": {
    kind: {
      ...bytes(1),
      warning: (written: string) =>
        FEW_BYTES.test(written)
          ? `is read as bytes; write ${written.trim()}MiB or the like, or ${written.trim()}B to keep it`
          : undefined,
    },
    help: "create: how many bytes of messages the topic keeps, such as 10MiB",
  },
  json: { kind: toggle(), help: "print one line of JSON for each topic" },
  ...nodeOptions,
};

const POLL_MS_MIN = 200;
const POLL_MS_MAX = 5_000;
const NO_RESPONSE = "it is down; waiting for it";

const TOPIC = { name: "string", messages: "number", bytes: "number" } as const;

type TopicOptions = Given<typeof options>;

export const topics: CliCommand = verbCommand({
  name: "topics",
  usage: "topics ls|create|show|delete|erase|export [NAME]",
  summary: "list, create, show, delete and export topics",
  options,
  verbs: {
    ls: { takes: [], flags: ["prefix", "sort", "local"], run: list },
    create: { takes: ["NAME"], flags: ["retention-age", "retention-bytes"], run: create },
    show: { takes: ["NAME"], flags: ["local"], run: show },
    delete: { takes: ["[NAME]"], flags: ["prefix", "yes", "erase"], run: remove },
    erase: { takes: [], run: erase },
    export: { takes: ["NAME"], run: exportTopic },
  },
  help: `Subcommands:
  topics ls                       list the topics
  topics create NAME              create a topic, optionally with its own retention
  topics show NAME                show a topic's size and retention
  topics delete NAME              delete a topic with its messages; if imported readings or dead
                                  letters would go too, it asks first, or needs --yes
  topics delete --prefix PREFIX   count the topics that begin with PREFIX; --yes deletes them
  topics erase                    erase the payloads of deleted topics from all members' files
  topics export NAME              print all that delete removes, as JSON lines for pub --records`,
  check(verb, args, given) {
    if (verb === "delete" && (args.length === 0) === (given.prefix === undefined))
      throw new ConfigError("topics delete needs NAME or --prefix PREFIX, but not both");
    if (args.length > 0 && given.yes === false)
      throw new ConfigError("flag --yes=false: only with --prefix; topics delete NAME does not count first");
  },
  target: selectNode,
});

async function list(base: URL, _args: readonly string[], given: TopicOptions): Promise<void> {
  const query = { prefix: given.prefix, sort: given.sort, ...consistencyOf(given) };
  for await (const topic of rowsOf<Topic>(base, { path: "topics", query }, TOPIC)) {
    const { name, messages, bytes, rates } = topic;
    const cells = [name, counted(messages, "message"), formatBytes(bytes, "compact")];
    if (given.sort !== undefined && rates !== undefined)
      cells.push(`${rates.messagesIn}/s`, `${formatBytes(Math.round(rates.bytesIn), "compact")}/s`);
    if (topic.imported !== undefined) cells.push(counted(topic.imported, "imported reading"));
    await report(given, topic, [cells]);
  }
}

async function create(base: URL, [name = ""]: readonly string[], given: TopicOptions): Promise<void> {
  const retention = { ageMs: given["retention-age"], bytes: given["retention-bytes"] };
  const isSet = retention.ageMs !== undefined || retention.bytes !== undefined;
  const body = isSet ? { name, retention } : { name };
  try {
    await report(given, await call<Topic>(base, "POST topics", {}, { body }), [`created ${name}`]);
  } catch (failure) {
    if (!hasCode(failure, "topic_exists")) throw failure;
    const { retention: own } = await call<Topic>(base, `GET ${topicPath(name)}`, TOPIC);
    if ((own.ageMs ?? undefined) !== retention.ageMs || (own.bytes ?? undefined) !== retention.bytes)
      throw failure;
    await reportUnchanged(given, `the topic ${name} exists, with this retention`);
  }
}

async function show(base: URL, [name = ""]: readonly string[], given: TopicOptions): Promise<void> {
  const topic = await call<Topic>(base, `GET ${topicPath(name)}`, TOPIC, { query: consistencyOf(given) });
  if (given.json === true) return print(`${JSON.stringify(topic)}\n`);
  const { retentionInForce, ...fields } = topic;
  const lines = inForceLines(retentionInForce);
  await print(formatFields(fields) + lines.map((line) => `retentionInForce.${oneLine(line)}\n`).join(""));
}

async function removeByPrefix(base: URL, prefix: string, given: TopicOptions): Promise<void> {
  const response = await clientOf(base).topics.deleteByPrefix(prefix, { preview: !given.yes });
  const { topics: count, bytes, first } = response;
  const all = `${counted(count, "topic")} with ${removalsText(response) || "0 messages"} (${formatBytes(bytes, "compact")})`;
  if (count === 0 && !removesAny(response))
    return report(given, response, [`no topic begins with ${prefix}`]);
  if (given.yes) return report(given, response, [`deleted ${all}`]);
  const names = first.length === count ? first : [...first, "..."];
  await report(given, response, [...names, `nothing deleted: --yes deletes ${all}`]);
}

async function remove(base: URL, [name = ""]: readonly string[], given: TopicOptions): Promise<void> {
  if (given.prefix === undefined) {
    if (given.yes !== true) {
      // The command names the topic's own messages, so it asks only if something else goes with them.
      const removes = await countRemovals(base, { topic: name });
      if (removes.imported || removes.deadLetters || removes.incomplete)
        await confirmLoss(removalsText(removes));
    }
    try {
      const erased = await clientOf(base).topics.delete(name);
      await print(`${oneLine(erased ? erasedLettersText(name, erased) : `deleted ${name}`)}\n`);
    } catch (failure) {
      // Go on to `--erase`, which may be what an interrupted command has left to do.
      if (!hasCode(failure, "topic_not_found")) throw failure;
      await reportUnchanged(given, `there is no topic ${name}`);
    }
  } else await removeByPrefix(base, given.prefix, given);
  if (given.erase && (given.prefix === undefined || given.yes)) await erase(base, [], given);
}

/**
 * Starts erasing deleted topics' data, and polls until all members have finished. Retryable errors during
 * polling are ignored, because the leader may change.
 */
async function erase(base: URL, _args: readonly string[], { json }: TopicOptions): Promise<void> {
  const ask = (through?: number): Promise<Wire.Erasure> =>
    call(
      base,
      "POST erasure",
      { done: "boolean", members: "array", unanswered: "array" },
      { query: { through } },
    );
  const told = new Map<string, string>();
  let last = await ask();
  for (let pauseMs = POLL_MS_MIN; ; pauseMs = Math.min(POLL_MS_MAX, 1.5 * pauseMs)) {
    const silent = last.unanswered.map((node) => ({ node, pending: NO_RESPONSE }));
    for (const { node, pending } of json === true ? [] : [...last.members, ...silent]) {
      const line = oneLine(`node ${node}: ${pending ?? "erased"}`);
      if (told.get(node) !== line) await print(`${line}\n`);
      told.set(node, line);
    }
    if (last.done) break;
    await wait(pauseMs);
    last = await ask(last.through).catch((error: unknown) => {
      if (error instanceof ClientFailure && error.retryable) return last;
      throw error;
    });
  }
  await print(`${json === true ? JSON.stringify(last) : "all members have erased the deleted topics"}\n`);
}

async function exportTopic(base: URL, [name = ""]: readonly string[]): Promise<void> {
  for await (const line of exportOf(base, name)) await print(recordLine(JSON.stringify(line)));
}
