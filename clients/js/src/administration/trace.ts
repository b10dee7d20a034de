/** Traces a message: asks what became of it at its receivers. */

import { checkOptions, type OptionChecks } from "../base/options.ts";
import { shaped } from "../base/shape.ts";
import { CANCELLABLE, type Cancellable, type Send } from "../requests/managing.ts";
import type * as Wire from "../wire.ts";

export interface TraceOptions extends Cancellable {
  /** The message's event id. Defaults to the topic's newest message. */
  readonly id?: string | undefined;
  /** Traces the message only to this MQTT client id. */
  readonly client?: string | undefined;
  /** Returns only the deliveries in this state. */
  readonly state?: Wire.TracedDelivery["state"] | undefined;
  /** The maximum number of deliveries in the result. */
  readonly limit?: number | undefined;
  /** The `next` value of the previous result, to get more deliveries. */
  readonly cursor?: string | undefined;
}

export interface Trace extends Wire.Trace {}

const CHECKS: OptionChecks<TraceOptions> = {
  ...CANCELLABLE,
  id: "text",
  client: "text",
  state: "text",
  limit: "a number",
  cursor: "text",
};

export async function trace(send: Send, topic: string, options: TraceOptions): Promise<Trace> {
  checkOptions("trace", options, CHECKS);
  const { id, client, state, limit, cursor, signal } = options;
  const query = { topic, id, client, state, limit, cursor };
  return shaped<Trace>(await send({ method: "GET", path: "trace", query, signal }), { message: "object" });
}
