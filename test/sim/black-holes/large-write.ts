/** Publishes a message that is too large for any black hole, and reports its acknowledgement to the ledger. */
import { contentTypeOf, payloadOf } from "../checkers/ledger.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";

const PAYLOAD_BYTES = 3_000;

/** Calls `done` with whether the message was acknowledged, unless the process ends first. */
export function writeLarge(
  { world, ledger }: Setting,
  life: Life,
  done: (isAcknowledged: boolean) => void = () => undefined,
): void {
  world.counts["large writes"] += 1;
  const id = `large-${world.counts["large writes"]}`;
  const body = { payload: payloadOf(id, PAYLOAD_BYTES), contentType: contentTypeOf(id) };
  world.tell(`n${life.id}`, `submits ${id}`);
  life.submit(
    {
      kind: "publish",
      topic: "keep/large",
      messages: [{ ...body, qos: 1, retain: false, expiresAtMs: 0, properties: new Uint8Array(0) }],
      autoCreate: true,
      idempotency: null,
      sessionNumber: 0,
      receipt: null,
    },
    (result) => {
      world.tell(`n${life.id}`, `${id}: ${result.kind === "failed" ? result.code : result.kind}`);
      if (result.kind === "published") ledger.acknowledged([id], result);
      done(result.kind === "published");
    },
  );
}
