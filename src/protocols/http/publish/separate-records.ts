/**
 * Serves `POST /topics/:topic/records?separate=true`. Each line becomes the command that a single publish
 * would, with the same idempotency digest, so either form can retry the other.
 */
import type { Identity } from "../../../base/access/model.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { PublishCommand } from "../../../state-machine/command.ts";
import type { CommandResult } from "../../../state-machine/effects.ts";
import type { HttpContext } from "../context.ts";
import { problemOf, STATUS_BY_CODE } from "../problem.ts";
import { Query } from "../request/query.ts";
import type { RequestHead } from "../request/request-head.ts";
import { type Head, linesOf, messageOf, publishCommandOf, sizeLimitText } from "./publish-command.ts";
import { assertRate, chargeRate, type IncomingPublish, type PublishGuard } from "./publish-guard.ts";
import { rateLimitOf, responseText } from "./publish-response.ts";
import { type PublishTarget, publishQuery, publishTargetOf } from "./publish-target.ts";
import { assertNoGuard, contentOfFields, type Fields, fieldsIn, marksOf, textOf } from "./records.ts";

/** The maximum number of lines. It is lower than in an atomic batch, because each is a command of its own. */
const LINES_MAX = 1_000;
const OPTIONS: readonly string[] = ["retain", "expires", "qos"];
const BATCH_HEADERS: readonly string[] = ["idempotency-key", "if-match", "if-none-match"];

interface Exchange extends IncomingPublish {
  readonly head: Head;
}

/** Returns whether a request has `?separate=true`. Throws if it also has an option for the whole batch. */
export function isSeparate({ url = "", headers }: RequestHead): boolean {
  const query = new Query(url);
  if (!query.flag("separate")) return false;
  const option =
    Object.keys(publishQuery).find((name) => query.all(name).length > 0) ??
    BATCH_HEADERS.find((name) => headers[name] !== undefined);
  if (option === undefined) return true;
  throw invalid(`with ?separate=true each line has its own key and options: leave out ${option}`);
}

/** Submits the lines in order, and returns the response's JSON. Rejects with a `JangadaError`. */
export async function publishSeparately(
  context: HttpContext,
  guard: PublishGuard,
  exchange: Exchange,
  identity: Identity,
  body: Buffer,
): Promise<string> {
  const { target } = exchange.head;
  guard.confirm(exchange, identity, 1, 0);
  if (target.isReply) throw invalid("a reply is one message: leave out ?separate=");
  const lines = linesOf(body);
  if (lines.length > LINES_MAX)
    throw new JangadaError(
      "batch_too_large",
      `?separate=true takes at most ${LINES_MAX} lines; send several`,
    );
  if (lines.length > 1) assertRate(context, identity);
  // An `await` here would keep the body in memory until the commit.
  return responseTo(context, identity, target, submitLines(context, exchange, identity, lines));
}

async function responseTo(
  context: HttpContext,
  identity: Identity,
  target: PublishTarget,
  pending: readonly Promise<CommandResult>[],
): Promise<string> {
  const results = await Promise.all(pending);
  const texts = finalResults(results).map((result) => {
    if (result.kind === "published") return responseText(context, identity, target, "message", result);
    if (result.kind !== "failed") throw new Error(`a publish had the result ${result.kind}`);
    context.metrics.refused(result.code);
    return problemOf(result.code, result.detail).body;
  });
  const rateLimit = rateLimitOf(context, identity);
  return `{"results":[${texts.join()}]${rateLimit ? `,"rateLimit":${JSON.stringify(rateLimit)}` : ""}}`;
}

/** Submits lines until one is refused temporarily, because later lines would overtake its retry. */
function submitLines(
  context: HttpContext,
  exchange: Exchange,
  identity: Identity,
  lines: readonly Buffer[],
): Promise<CommandResult>[] {
  const { broker, meters, metrics } = context;
  const meter = meters.ofHttpPublisher(identity.user, exchange.request.socket.remoteAddress ?? "?");
  const results: Promise<CommandResult>[] = [];
  let mustStop = false;
  const submit = (line: Buffer, resolve: (result: CommandResult) => void): void => {
    // The request was already charged as one publish.
    if (results.length > 0) chargeRate(context, identity, 1, 0);
    const command = commandOf(context, exchange, identity, line);
    const bytes = command.messages[0]?.payload.length ?? 0;
    chargeRate(context, identity, 0, bytes);
    meter.received(1, bytes);
    const done = (result: CommandResult): void => {
      mustStop ||= isTemporary(result);
      resolve(result);
      if (result.kind !== "published" || result.replayed) return;
      metrics.messagesIn.inc(1);
      metrics.bytesIn.inc(bytes);
    };
    broker.submit(command, done, identity);
  };
  for (const line of lines) {
    results.push(new Promise<CommandResult>((resolve) => submit(line, resolve)).catch(failureOf));
    if (mustStop) break;
  }
  return results;
}

function failureOf(error: unknown): CommandResult {
  if (!(error instanceof JangadaError)) throw error;
  return { kind: "failed", code: error.code, detail: error.message };
}

/** Returns whether a line may succeed later. That includes a revoked token, because the client can renew it. */
function isTemporary(result: CommandResult): boolean {
  if (result.kind !== "failed") return false;
  return result.code === "login_failed" || [429, 503].includes(STATUS_BY_CODE[result.code]);
}

/**
 * Drops the temporary failures at the end, whose lines the client sends again. Throws if it must send all
 * lines again.
 */
function finalResults(results: readonly CommandResult[]): readonly CommandResult[] {
  // A command that was pending when the node stopped may still commit.
  if (results.some((it) => it.kind === "failed" && ["outcome_unknown", "shutting_down"].includes(it.code)))
    throw new JangadaError("outcome_unknown");
  const count = results.findLastIndex((result) => !isTemporary(result)) + 1;
  const [first] = results;
  if (count === 0 && first?.kind === "failed") throw new JangadaError(first.code, first.detail);
  return results.slice(0, count);
}

function commandOf(
  context: HttpContext,
  exchange: Exchange,
  identity: Identity,
  line: Buffer,
): PublishCommand {
  const { message, idempotencyKey = null, ...options } = fieldsIn(line);
  if (!(message instanceof Object)) throw invalid('a line has its record in "message"');
  const record: Fields = { ...message };
  assertNoGuard(record);
  // A single publish has `event` and `end` in its URL, so the digest must find them in the target.
  const target = {
    ...targetOf(exchange.topic, options),
    marks: marksOf({ event: record["event"], end: record["end"] === false ? null : record["end"] }),
  };
  const content = contentOfFields({ ...record, event: null, end: null });
  const { payload, contentType, properties } = content;
  if (payload.length > context.payloadBytesMax)
    throw new JangadaError("payload_too_large", sizeLimitText(false, context.payloadBytesMax));
  const key = idempotencyKey === null ? undefined : keyOf(idempotencyKey);
  const head: Head = { ...exchange.head, target, contentType, properties, key };
  return publishCommandOf(
    context,
    { ...exchange, head },
    identity,
    [messageOf(context, head, content)],
    payload,
  );
}

/**
 * Parses the publish options of one line of an NDJSON batch. They go through the parser of a single
 * publish's query string, so that both accept the same values.
 */
function targetOf(topic: string, options: Fields): PublishTarget {
  const parameters = Object.entries(options).flatMap(([name, value]) => {
    if (!OPTIONS.includes(name))
      throw invalid(`a line has message, idempotencyKey, ${OPTIONS.join(", ")}, but no ${name.slice(0, 40)}`);
    if (value instanceof Object) throw invalid(`${name} is a single value`);
    return value === null ? [] : `${name}=${encodeURIComponent(String(value).toWellFormed())}`;
  });
  return publishTargetOf(`/topics/${encodeURIComponent(topic)}/messages?${parameters.join("&")}`);
}

/** Returns a key as Node reads it from a header: with one character for each byte of UTF-8. */
function keyOf(value: unknown): string {
  const key = Buffer.from(textOf(value, "idempotencyKey")).toString("latin1");
  if (key.length > 0 && key.length <= limits.idempotencyKeyBytesMax) return key;
  throw invalid(`idempotencyKey has 1 to ${limits.idempotencyKeyBytesMax} bytes`);
}
