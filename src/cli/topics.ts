/** `jangada topics`: list, make, show, delete and copy out topics over HTTP. */

import { setTimeout as wait } from "node:timers/promises";
import * as z from "zod";
import type { RetentionInForce } from "../../clients/js/src/retention.js";
import { ConfigError } from "../base/errors.js";
import { bytes, duration, oneOf, text, toggle } from "../config/kinds.js";
import { approximateBytes } from "../config/units.js";
import { call } from "./access/api.js";
import { type CliCommand, type Given, optionsHelp, readArguments } from "./base/command.js";
import { ClientFailure } from "./base/failure.js";
import { oneLine, print } from "./base/output.js";
import { askedVerb, type Verb, type Verbs } from "./base/verbs.js";
import { recordLine, recordsOf } from "./pub/records.js";
import { described, rowsOf } from "./remote/answers.js";
import { address, type Fields, fieldsOf, jsonOf, request, topicPath } from "./remote/http.js";
import { logIn, nodeOptions } from "./remote/log-in.js";
import { FEW_BYTES, inForceLines } from "./retention.js";

const options = {
  prefix: {
    kind: text("PREFIX"),
    isGuard: true,
    help: "ls, delete: only the topics whose names begin with this",
  },
  sort: {
    kind: { ...oneOf(["name", "messagesIn", "bytesIn", "messages", "bytes"]), placeholder: "FIGURE" },
    help: "ls: sort by messagesIn, bytesIn, messages or bytes, highest first",
  },
  yes: { kind: toggle(), help: "delete --prefix: really delete the topics, instead of only counting them" },
  erase: { kind: toggle(), help: "delete: also erase the payloads from all members' files now" },
  local: {
    kind: toggle(),
    help: "ls, show: use this node's own data, which works without a leader but may be out of date",
  },
  "retention-age": { kind: duration(1), help: "create: how long the topic keeps its messages, such as 1h" },
  "retention-bytes": {
    kind: {
      ...bytes(1),
      doubt: (written: string) =>
        FEW_BYTES.test(written)
          ? `is read as bytes; write ${written.trim()}MiB or the like, or ${written.trim()}B to keep it`
          : undefined,
    },
    help: "create: how many bytes of messages the topic keeps, such as 10MiB",
  },
  json: { kind: toggle(), help: "print one line of JSON for each topic" },
  ...nodeOptions,
};

/** The node answers when the last topic is gone. */
const DELETING_MS_MAX = 600_000;

const POLL_MS_MIN = 200;
const POLL_MS_MAX = 5_000;
const UNANSWERED = "it is down or of an older release; waiting for it";

const erasure = z.object({
  through: z.number(),
  done: z.boolean(),
  members: z.array(z.object({ node: z.string(), pending: z.string().nullable() })),
  unanswered: z.array(z.string()),
});

type Erasure = z.output<typeof erasure>;
type TopicOptions = Given<typeof options>;

const WORDS: ReadonlyMap<string, Verb<TopicOptions>> = new Map([
  ["ls", { takes: [], run: list }],
  ["create", { takes: ["NAME"], run: create }],
  ["show", { takes: ["NAME"], run: show }],
  ["delete", { takes: ["[NAME]"], run: remove }],
  ["erase", { takes: [], run: erase }],
  ["export", { takes: ["NAME"], run: copyOut }],
]);

const ONLY_WITH = {
  prefix: ["ls", "delete"],
  sort: ["ls"],
  yes: ["delete"],
  erase: ["delete"],
  local: ["ls", "show"],
  "retention-age": ["create"],
  "retention-bytes": ["create"],
};

const verbs: Verbs<TopicOptions> = { command: "topics", words: WORDS, onlyWith: ONLY_WITH };

export const topics: CliCommand = {
  name: "topics",
  usage: "topics ls|create|show|delete|erase|export [NAME]",
  summary: "list, create, show, delete and export topics",
  options,
  verbs,
  details: () => `Subcommands:
  topics ls                       list the topics
  topics create NAME              create a topic, optionally with its own retention
  topics show NAME                show a topic's size and retention
  topics delete NAME              delete a topic with its messages
  topics delete --prefix PREFIX   count the topics that begin with PREFIX; --yes deletes them
  topics erase                    erase the payloads of deleted topics from all members' files
  topics export NAME              print all its messages as JSON lines, which pub --records reads

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options);
    const { verb, args } = askedVerb(verbs, positionals, given);
    if (verb.run === remove && (args.length === 0) === (given.prefix === undefined))
      throw new ConfigError("topics delete needs NAME or --prefix PREFIX, but not both");
    if (args.length > 0 && given.yes === false)
      throw new ConfigError("flag --yes=false: only with --prefix; topics delete NAME does not count first");
    const base = await logIn(given);
    await verb.run(base, args, given);
    if (given.erase === true && (args.length > 0 || given.yes === true)) await erase(base, [], given);
    return 0;
  },
};

function consistencyOf(given: TopicOptions): { readonly consistency: string | undefined } {
  return { consistency: given.local === true ? "local" : undefined };
}

async function list(base: URL, _args: readonly string[], given: TopicOptions): Promise<void> {
  for await (const row of rowsOf(base, "topics", {
    prefix: given.prefix,
    sort: given.sort,
    ...consistencyOf(given),
  })) {
    await print(listLine(row, given));
  }
}

function listLine(topic: Fields, given: TopicOptions): string {
  if (given.json === true) return `${JSON.stringify(topic)}\n`;
  const { name, messages, bytes, rates = {} } = topic;
  const { messagesIn, bytesIn } = fieldsOf(rates);
  const hasRates = given.sort !== undefined && messagesIn !== undefined;
  const flow = hasRates ? `\t${String(messagesIn)}/s\t${sizeOf(Math.round(Number(bytesIn)))}/s` : "";
  return `${oneLine(String(name))}\t${counted(messages, "message")}\t${sizeOf(bytes)}${flow}\n`;
}

function counted(count: unknown, noun: string): string {
  return `${String(count)} ${noun}${count === 1 ? "" : "s"}`;
}

async function create(base: URL, [name = ""]: readonly string[], given: TopicOptions): Promise<void> {
  const retention = { ageMs: given["retention-age"], bytes: given["retention-bytes"] };
  const isSet = retention.ageMs !== undefined || retention.bytes !== undefined;
  const response = await request(address(base, "topics"), {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(isSet ? { name, retention } : { name }),
  });
  const topic = fieldsOf(jsonOf(response));
  await print(given.json === true ? `${JSON.stringify(topic)}\n` : `created ${oneLine(name)}\n`);
}

async function show(base: URL, [name = ""]: readonly string[], given: TopicOptions): Promise<void> {
  const topic = fieldsOf(jsonOf(await request(address(base, topicPath(name), consistencyOf(given)))));
  if (given.json === true) return print(`${JSON.stringify(topic)}\n`);
  const { retentionInForce, ...fields } = topic;
  // An older node leaves it out.
  const lines = retentionInForce ? inForceLines(retentionInForce as RetentionInForce) : [];
  await print(described(fields, "") + lines.map((line) => `retentionInForce.${oneLine(line)}\n`).join(""));
}

async function removeByPrefix(base: URL, { prefix, yes = false, json }: TopicOptions): Promise<void> {
  const url = address(base, "topics", { prefix, preview: String(!yes) });
  const answer = fieldsOf(jsonOf(await request(url, { method: "DELETE" }, DELETING_MS_MAX)));
  if (json === true) return print(`${JSON.stringify(answer)}\n`);
  const { topics: count, messages, bytes, first } = answer;
  const all = `${counted(count, "topic")} with ${counted(messages, "message")} (${sizeOf(bytes)})`;
  if (count === 0) return print(`no topic begins with ${oneLine(String(prefix))}\n`);
  if (yes) return print(`deleted ${all}\n`);
  const names = [first].flat().map((name) => `${oneLine(String(name))}\n`);
  await print(
    `${names.join("")}${names.length === count ? "" : "...\n"}nothing deleted: --yes deletes ${all}\n`,
  );
}

async function remove(base: URL, [name = ""]: readonly string[], given: TopicOptions): Promise<void> {
  if (given.prefix !== undefined) return removeByPrefix(base, given);
  await request(address(base, topicPath(name)), { method: "DELETE" });
  await print(`deleted ${oneLine(name)}\n`);
}

/** A leader may change meanwhile, so only the first request has to succeed. */
async function erase(base: URL, _args: readonly string[], { json }: TopicOptions): Promise<void> {
  const ask = (through?: number): Promise<Erasure> =>
    call(base, "POST erasure", erasure, { query: { through: through?.toString() } });
  const told = new Map<string, string>();
  let last = await ask();
  for (let pauseMs = POLL_MS_MIN; ; pauseMs = Math.min(POLL_MS_MAX, 1.5 * pauseMs)) {
    const silent = last.unanswered.map((node) => ({ node, pending: UNANSWERED }));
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

async function copyOut(base: URL, [name = ""]: readonly string[]): Promise<void> {
  for await (const record of recordsOf(base, name)) await print(recordLine(JSON.stringify(record)));
}

function sizeOf(value: unknown): string {
  return typeof value === "number" ? approximateBytes(value) : "";
}
