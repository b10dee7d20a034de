/**
 * POST /stream-key gives an app the key with which `jangada/streams` signs the event ids that it sends to
 * browsers. The key is the retained message of a `$` topic, which no wildcard subscription or bridge matches.
 */
import { randomBytes } from "node:crypto";
import * as z from "zod";
import type { Identity } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import { OLD_STREAM_KEY_TOPIC, STREAM_KEY_TOPIC } from "../../../base/topic-names/topic-name.ts";
import { createMessage } from "../../../state-machine/message.ts";
import { versionIn } from "../../version-rules.ts";
import { assertMet } from "../access/requirement.ts";
import { type HttpContext, submitted } from "../context.ts";
import { route, WRITE_ERRORS } from "../routes/route.ts";
import { conditionalWrite } from "./conditions.ts";

const KEY_BYTES = 32;

/** Returns the key that a topic holds as a JSON string, or `undefined` if it holds none or something else. */
function keyIn({ broker }: HttpContext, topic: string): string | undefined {
  const [message] = broker.messages.retained(topic);
  try {
    const key: unknown = message && JSON.parse(Buffer.from(message.payload).toString());
    return typeof key === "string" && key.length >= KEY_BYTES ? key : undefined;
  } catch {
    return undefined;
  }
}

/** Stores `key` in `topic`, unless another request changes the topic first. */
async function store(context: HttpContext, topic: string, key: string): Promise<void> {
  const { broker } = context;
  const [unusable] = broker.messages.retained(topic);
  const version = unusable && versionIn(broker.eventId(unusable.position));
  const condition = { topic, versions: version ? [version] : null, isNegated: !version };
  const publish = {
    ...({ kind: "publish", topic, autoCreate: true } as const),
    ...{ idempotency: null, sessionNumber: 0, receipt: null },
    messages: [
      createMessage({
        payload: Buffer.from(JSON.stringify(key)),
        contentType: "application/json",
        retain: true,
      }),
    ],
  };
  await submitted(context, conditionalWrite(publish, [condition], 0)).catch(ignoring("precondition_failed"));
}

const ignoring =
  (code: string) =>
  (error: unknown): void => {
    if (!(error instanceof JangadaError && error.code === code)) throw error;
  };

/**
 * Returns the key, and creates it if there is none. It moves a key that an earlier release has stored out of its
 * ordinary topic, so that the event ids in browsers stay valid.
 */
async function currentKey(context: HttpContext): Promise<string> {
  await context.cluster.readBarrier();
  const old = keyIn(context, OLD_STREAM_KEY_TOPIC);
  if (keyIn(context, STREAM_KEY_TOPIC) === undefined)
    await store(context, STREAM_KEY_TOPIC, old ?? randomBytes(KEY_BYTES).toString("base64url"));
  const key = keyIn(context, STREAM_KEY_TOPIC);
  if (key === undefined) throw new JangadaError("not_ready", "the key was removed just now; ask again");
  if (key === old)
    await submitted(context, { kind: "delete-topic", topic: OLD_STREAM_KEY_TOPIC }).catch(
      ignoring("topic_not_found"),
    );
  return key;
}

export const streamKeyRoute = route({
  operationId: "streamKey",
  method: "POST",
  path: "/stream-key",
  tag: "streams",
  summary: `Returns the key with which apps sign event ids; it needs permission to read and write ${OLD_STREAM_KEY_TOPIC}`,
  requires: "admission",
  response: {
    status: 200,
    description: "The key, which the first request creates.",
    body: z.object({ key: z.string() }).meta({ id: "StreamKey" }),
  },
  errors: ["not_authorized", "not_ready", "too_many_topics", "retained_full", ...WRITE_ERRORS],
  async handle({ request, reply }, context) {
    const authorize = (identity: Identity): void => {
      assertMet(context.gate, identity, "read", OLD_STREAM_KEY_TOPIC);
      assertMet(context.gate, identity, "write", OLD_STREAM_KEY_TOPIC);
    };
    reply.header("Cache-Control", "no-store");
    await context.guard.admit(request, authorize);
    const key = await currentKey(context);
    await context.guard.admit(request, authorize);
    return { key };
  },
});
