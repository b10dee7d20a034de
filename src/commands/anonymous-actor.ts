/**
 * Remembers the encoding of the anonymous actor. Without access control, every batch of commands names that
 * same sender, which then need not be encoded and decoded each time.
 */

import { ByteWriter } from "../base/codec/byte-writer.ts";
import { writeActor } from "../state-machine/access/codec.ts";
import type { CommandActor } from "../state-machine/command.ts";

export interface EncodedActor {
  readonly actor: CommandActor;
  readonly bytes: Uint8Array;
}

export function isAnonymous({ identity }: CommandActor): boolean {
  return (identity?.by === "open" || identity?.by === "none") && identity.cookie === undefined;
}

export function encodeActor(actor: CommandActor): EncodedActor {
  const writer = new ByteWriter(0);
  writeActor(writer, actor);
  return { actor, bytes: writer.take() };
}
