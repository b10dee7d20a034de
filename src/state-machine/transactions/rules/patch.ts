/** Applies a JSON merge patch to a retained message, producing the complete message to publish. */
import { GROWTH_QUOTA, remainingQuota } from "../../../base/limits/limits.ts";
import type { EffectList, Failed } from "../../effects.ts";
import type { OutgoingMessage } from "../../message.ts";
import { ADMISSION_SINCE } from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import type { Inheriting } from "../../topics/rules/publish.ts";
import type { ImmediateWrite } from "../commands.ts";
import { JsonFault, mergePatch, type Patch, readPatch } from "../merge-patch.ts";
import { retainedOf } from "./conditions.ts";

/**
 * The limit on the bytes of retained messages that patches may copy per log entry. Since cluster version 8,
 * several users together may copy up to twice as much. A ten-byte patch can copy a megabyte, so an entry's
 * size bounds neither its processing time nor its memory use.
 */
const PATCHED_BYTES_PER_ENVELOPE_MAX = 8 * 1024 * 1024;
/**
 * The budget, shared by all users, for the bytes of retained messages that JSON merge patches may copy in one
 * Raft log entry. It is a soft limit, because every user is also granted a small minimum.
 *
 * A single user may take only 90% (`GROWTH_QUOTA.ofRest`) of any shared budget. This one is sized so that
 * those 90% equal `PATCHED_BYTES_PER_ENVELOPE_MAX`.
 */
const SHARED_BYTES = PATCHED_BYTES_PER_ENVELOPE_MAX / GROWTH_QUOTA.ofRest;

const TOO_MANY: Failed = Object.freeze({
  kind: "failed",
  code: "overloaded",
  detail:
    "too many large retained messages are being patched at once, so this patch was not applied; send it again",
});

function takeCopy({ clusterVersion }: State, effects: EffectList, user: string, bytes: number): boolean {
  effects.patchedBytesByUser ??= new Map();
  const used = effects.patchedBytes;
  const held = effects.patchedBytesByUser.get(user) ?? 0;
  const hasCapacity =
    clusterVersion < ADMISSION_SINCE
      ? used < PATCHED_BYTES_PER_ENVELOPE_MAX
      : used < 2 * PATCHED_BYTES_PER_ENVELOPE_MAX &&
        remainingQuota({ max: SHARED_BYTES, used, held }, GROWTH_QUOTA) > 0;
  if (!hasCapacity) return false;
  effects.patchedBytes += bytes;
  effects.patchedBytesByUser.set(user, held + bytes);
  return true;
}

/**
 * Returns the topic's retained message with a merge patch applied, or an error. Unless the write sets its own
 * expiry, the result keeps the old one, because patching an expiring lock would otherwise make it permanent.
 */
export function patchRetainedMessage(
  state: State,
  { topic, expirySeconds, patchedBytesMax }: ImmediateWrite,
  message: OutgoingMessage,
  effects: EffectList,
  user: string,
): Inheriting | Failed {
  const present = retainedOf(state, topic);
  if (!takeCopy(state, effects, user, present?.payload.byteLength ?? 0)) return TOO_MANY;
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
