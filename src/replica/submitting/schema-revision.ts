/**
 * Keeps a node's pending commands in step with the schemas. A batch carries the revision of the schemas against which it
 * was checked, and the state machine skips it if they have changed since. That also holds up the node's later batches,
 * so the node can check the commands again and propose them in their old order.
 */

import { DEAD_TOPIC_OF_SCHEMAS } from "../../base/topic-names/topic-name.ts";
import { decodeEnvelope } from "../../commands/decode.ts";
import { EnvelopeEncoder } from "../../commands/encode.ts";
import type { Command } from "../../state-machine/command.ts";
import type { WhenInvalid } from "../admission/ledger.ts";
import type { Batch } from "./batch.ts";

export interface SchemaCheck {
  /** The revision of the schemas that `checked` uses now. */
  readonly revision: number;
  /** Returns the command to propose. It has a `violation` if one of its payloads is invalid. */
  checked(command: Command, whenInvalid: WhenInvalid): Command;
  /** Marks a write as refused for another reason than a schema, so that it becomes a dead letter. */
  refused(command: Command, reason: string): Command;
}

/** Checks a batch's commands against the current schemas, and encodes it again. */
export function checkAgain(batch: Batch, schemas: SchemaCheck): void {
  const { origin, incarnation, deadline, recordsPublishers, commands, timeMs } = decodeEnvelope(
    batch.payload,
  );
  const encoder = new EnvelopeEncoder(batch.payload.length);
  encoder.begin(origin, incarnation, deadline, recordsPublishers, schemas.revision);
  for (const [at, marked] of commands.entries()) {
    const { violation, ...command } = marked;
    const isRefusedAnyway = violation?.topic === DEAD_TOPIC_OF_SCHEMAS;
    encoder.add(
      isRefusedAnyway ? marked : schemas.checked(command, batch.reservations[at]?.whenInvalid ?? "refuse"),
    );
  }
  batch.payload = encoder.finish(batch.sequence, timeMs);
  batch.needsOutlivedMark ||= deadline?.hasOutlivedLeader === true;
  batch.schemaRevision = schemas.revision;
}
