/** `jangada trace`: shows what became of a message at each session, shared subscription and consumer. */

import type * as Wire from "../../clients/js/src/wire.ts";
import { ConfigError } from "../base/errors.ts";
import { limits } from "../base/limits/limits.ts";
import { count, oneOf, printable, text, toggle } from "../config/kinds.ts";
import { TRACE_STATES } from "../services/trace/verdict.ts";
import { type CliCommand, type Given, optionsHelp, readArguments, refuseTogether } from "./base/command.ts";
import { timeText } from "./base/describe.ts";
import { counted, note, oneLine, print } from "./base/output.ts";
import { checkCount } from "./base/verbs.ts";
import { call, consistencyOf } from "./remote/api.ts";
import { nodeOptions, selectNode } from "./remote/select-node.ts";

const MESSAGES_DEFAULT = 5;
/** How many deliveries are printed for each message, unless `--id` or `--json` asks for all. */
const DELIVERIES_SHOWN = 10;

const options = {
  id: {
    kind: printable("EVENT-ID"),
    help: "trace the message with this event id, and list all its deliveries",
  },
  client: {
    kind: text("CLIENT-ID"),
    help: "only the delivery to this MQTT client, which needs only read on the topic and on $clients/CLIENT-ID",
  },
  state: { kind: oneOf(TRACE_STATES), help: "only the deliveries in this state" },
  last: {
    kind: count(1, 1_000),
    help: `how many of the topic's messages to trace (default: ${MESSAGES_DEFAULT})`,
  },
  local: {
    kind: toggle(),
    help: "read this node's local state, which works without a leader but may be stale",
  },
  json: { kind: toggle(), help: "print one line of JSON for each page of a trace" },
  ...nodeOptions,
};

type TraceOptions = Given<typeof options>;

const takes: readonly string[] = ["[TOPIC]"];

export const trace: CliCommand = {
  name: "trace",
  usage: "trace [TOPIC] [flags]",
  summary: "show who got a message, and why others did not",
  options,
  takes,
  details:
    () => `Without --id, this traces the topic's last few messages, newest first, including expired ones.
A delivery is pending, acknowledged, dropped, not_subscribed or unknown, and comes with the reason:

  jangada trace devices/dev-9/commands --client dev-9

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options);
    checkCount("trace", takes, positionals);
    refuseTogether(given, ["last"], "id");
    const [topic] = positionals;
    if (topic === undefined && given.id === undefined)
      throw new ConfigError("trace takes a topic, or the event id of a message with --id");
    const base = await selectNode(given);
    await traceMessages(base, topic, given);
    return 0;
  },
};

async function traceMessages(base: URL, topic: string | undefined, given: TraceOptions): Promise<void> {
  const { client, state } = given;
  const isComplete = given.id !== undefined || given.json === true;
  const limit = isComplete ? limits.listLimitMax : DELIVERIES_SHOWN;
  const fetchPage = (id: string | undefined, cursor?: string): Promise<Wire.Trace> =>
    call<Wire.Trace>(
      base,
      "GET trace",
      { message: "object" },
      { query: { topic, id, client, state, limit, cursor, ...consistencyOf(given) } },
    );
  const printer = new TracePrinter(given);
  let id = given.id;
  for (let left = id === undefined ? (given.last ?? MESSAGES_DEFAULT) : 1; left > 0; left -= 1) {
    let page = await fetchPage(id);
    const { cleanSessions } = page;
    await printer.firstPage(page);
    while (isComplete && page.next !== null) {
      page = await fetchPage(page.message.id, page.next);
      await printer.laterPage(page);
    }
    if (page.next !== null) await print(`  ... and more, which --id ${page.message.id} lists\n`);
    await printer.cleanSessions(cleanSessions);
    if (page.previous === null) break;
    id = page.previous;
  }
  if (client === undefined && given.json !== true)
    note(
      "an offline client with a clean session, or a client without a matching subscription, is traced only with --client ID",
    );
}

/** Prints traces. Each explanation appears once for a message, because a fleet repeats it many times. */
class TracePrinter {
  readonly #given: TraceOptions;
  readonly #explained = new Set<string>();
  #isFirst = true;

  constructor(given: TraceOptions) {
    this.#given = given;
  }

  async firstPage(page: Wire.Trace): Promise<void> {
    const { json, state } = this.#given;
    if (json !== true) {
      this.#explained.clear();
      const none =
        state === undefined
          ? "no session, shared subscription or consumer matches"
          : `no delivery is ${state}`;
      const lines = [...(this.#isFirst ? [] : [""]), ...messageLines(page.message)];
      const isEmpty = page.deliveries.length + (page.cleanSessions?.clients.length ?? 0) === 0;
      await printLines(isEmpty ? [...lines, `  ${none}`] : lines);
    }
    this.#isFirst = false;
    await this.laterPage(page);
  }

  laterPage(page: Wire.Trace): Promise<void> {
    if (this.#given.json === true) return print(`${JSON.stringify(page)}\n`);
    return printLines(page.deliveries.flatMap((delivery) => this.#deliveryLines(delivery)));
  }

  async cleanSessions(clean: Wire.Trace["cleanSessions"]): Promise<void> {
    if (clean === undefined || this.#given.json === true) return;
    const { clients, more, unanswered } = clean;
    const lines = clients.flatMap((delivery) => this.#deliveryLines(delivery)).map((line) => `  ${line}`);
    if (clients.length > 0) lines.unshift("  subscribed now, with a clean session:");
    if (clients.length > 0 && more) lines.push("    ... and more, which --client ID traces");
    if (unanswered.length > 0)
      lines.push(
        `  clean sessions may be missing, because these nodes did not respond: ${unanswered.join(", ")}`,
      );
    await printLines(lines);
  }

  #deliveryLines(delivery: Wire.TracedDelivery): string[] {
    const { state, reason, explanation, remedy, time } = delivery;
    if (state === "acknowledged") return [`  ${readerText(delivery)}: acknowledged`];
    const line = `  ${readerText(delivery)}: ${state} (${reason})${time === undefined ? "" : ` at ${timeText(time)}`}`;
    if (this.#explained.has(explanation)) return [line];
    this.#explained.add(explanation);
    return [line, `    ${explanation}`, ...(remedy === null ? [] : [`    ${remedy}`])];
  }
}

function printLines(lines: readonly string[]): Promise<void> {
  return print(lines.map((line) => `${oneLine(line)}\n`).join(""));
}

function messageLines(message: Wire.TracedMessage): string[] {
  const { id, topic, timestamp, qos, retain, bytes, preview, expiresAt, expired, publisher } = message;
  const facts = [
    `published ${timeText(timestamp)}${publisher ? ` by ${publisherText(publisher)}` : ""}`,
    `QoS ${qos}`,
    counted(bytes, "byte"),
    ...(retain ? ["retained"] : []),
    ...(expiresAt === undefined ? [] : [`${expired ? "expired" : "expires"} ${timeText(expiresAt)}`]),
  ];
  const isCut = preview !== undefined && Buffer.byteLength(preview) < bytes;
  return [`${id}  ${topic}${preview ? `  ${preview}${isCut ? "..." : ""}` : ""}`, `  ${facts.join(", ")}`];
}

function publisherText({ user, clientId, bridge, broker }: Wire.Publisher): string {
  if (broker === true) return "the broker";
  if (bridge !== undefined) return `the bridge ${bridge}`;
  const who = user === undefined ? "an anonymous user" : `user ${user}`;
  return clientId === undefined ? `${who} over HTTP` : `${who} as client ${clientId}`;
}

function readerText({ kind, client, share, filter, consumer }: Wire.TracedDelivery): string {
  if (kind === "consumer") return `consumer ${consumer}`;
  if (kind === "session") return `client ${client}`;
  return `$share/${share}/${filter ?? "..."}${client === undefined ? "" : ` (client ${client})`}`;
}
