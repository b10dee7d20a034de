/**
 * Keeps a node's pending commands in step with the schemas. A batch carries the revision of the schemas against which it
 * was checked, and the state machine skips it if they have changed since. That also holds up the node's later batches,
 * so the node can check the commands again and propose them in their old order.
 */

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
}

/** Checks a batch's commands against the current schemas, and encodes it again. */
export function checkAgain(batch: Batch, schemas: SchemaCheck): void {
  const { origin, incarnation, deadline, recordsPublishers, commands, timeMs } = decodeEnvelope(
    batch.payload,
  );
  const encoder = new EnvelopeEncoder(batch.payload.length);
  encoder.begin(origin, incarnation, deadline, recordsPublishers, schemas.revision);
  for (const [at, { violation: _, ...command }] of commands.entries())
    encoder.add(schemas.checked(command, batch.reservations[at]?.whenInvalid ?? "refuse"));
  batch.payload = encoder.finish(batch.sequence, timeMs);
  batch.needsOutlivedMark ||= deadline?.hasOutlivedLeader === true;
  batch.schemaRevision = schemas.revision;
}
