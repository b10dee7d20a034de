/** Turns a merge patch into the message with the whole result. */
import type { EffectList, Failed } from "../../effects.js";
import type { State } from "../../state.js";
import type { OutgoingMessage } from "../../topics/commands.js";
import type { Inheriting } from "../../topics/rules/publish.js";
import type { ImmediateWrite } from "../commands.js";
import { JsonFault, mergePatch, type Patch, readPatch } from "../merge-patch.js";
import { retainedOf } from "./conditions.js";

/** A patch of ten bytes may copy a megabyte, so the size of an envelope bounds neither its pause nor its memory. */
const PATCHED_BYTES_PER_ENVELOPE_MAX = 8 * 1024 * 1024;

const TOO_MANY: Failed = Object.freeze({
  kind: "failed",
  code: "overloaded",
  detail:
    "too many large retained messages are being patched at once, so this patch was not applied; send it again",
});

/** The result keeps the expiry of the retained message, or a patch would make a lock last for ever. */
export function patched(
  state: State,
  { topic, expirySeconds, patchedBytesMax }: ImmediateWrite,
  message: OutgoingMessage,
  effects: EffectList,
): Inheriting | Failed {
  if (effects.patchedBytes >= PATCHED_BYTES_PER_ENVELOPE_MAX) return TOO_MANY;
  const present = retainedOf(state, topic);
  effects.patchedBytes += present?.payload.byteLength ?? 0;
  let patch: Patch | undefined;
  try {
    patch = readPatch(message.payload);
    const payload = Buffer.from(mergePatch(present?.payload, patch));
    if (payload.byteLength <= patchedBytesMax)
      return {
        ...message,
        payload,
        expiresAtMs: present?.expiresAtMs ?? 0,
        inheritsExpiry: expirySeconds === null,
      };
    const detail = `the patched message would have ${payload.byteLength} bytes, and a payload has at most ${patchedBytesMax} (--max-payload-bytes)`;
    return { kind: "failed", code: "payload_too_large", detail };
  } catch (error) {
    if (!(error instanceof JsonFault)) throw error;
    if (patch === undefined)
      return { kind: "failed", code: "invalid_request", detail: `the patch ${error.message}` };
    const detail = `the retained message ${error.message}; replace it with a retained publish`;
    return { kind: "failed", code: "retained_not_json", detail };
  }
}
