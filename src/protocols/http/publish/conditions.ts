/** The headers `If-Match` and `If-None-Match` of a write (RFC 9110, 13.1), and the answer when one is not met. */
import * as z from "zod";
import type { Broker } from "../../../broker.js";
import {
  immediateWrite,
  type PublishCommand,
  type TransactionCommand,
  type VersionCondition,
} from "../../../commands/command.js";
import { ERROR_CODES, JangadaError } from "../../../errors.js";
import type { Failed } from "../../../state-machine/effects.js";
import { conditionOf } from "../../version-rules.js";
import { UnmetCondition } from "../problem.js";
import type { RequestHead } from "../request/request-head.js";

const NONE: readonly VersionCondition[] = [];

export const conditionHeaders = {
  "If-Match": z
    .string()
    .optional()
    .describe("Writes only if the retained message has this version; with `*`, if there is one."),
  "If-None-Match": z.string().optional().describe("With `*`, writes only if there is no retained message."),
};

/** Throws `invalid_request`. */
export function conditionsOf({ headers }: RequestHead, topic: string): readonly VersionCondition[] {
  const { "if-match": match, "if-none-match": noneMatch } = headers;
  if (match === undefined && noneMatch === undefined) return NONE;
  const conditions: VersionCondition[] = [];
  if (match !== undefined) conditions.push(conditionOf(topic, match, "If-Match", false));
  if (noneMatch !== undefined) conditions.push(conditionOf(topic, noneMatch, "If-None-Match", true));
  return conditions;
}

/** The transaction of one publish. `expiresSeconds` is 0 for none; for the last parameter see `ImmediateWrite`. */
export function conditionalWrite(
  publish: PublishCommand,
  conditions: readonly VersionCondition[],
  expiresSeconds: number,
  patchedBytesMax = 0,
): TransactionCommand {
  const { topic, idempotency } = publish;
  return {
    kind: "transaction",
    conditions,
    writes: [immediateWrite(publish, expiresSeconds === 0 ? null : expiresSeconds, patchedBytesMax)],
    done: [],
    idempotency: idempotency && { key: `${topic}\n${idempotency.key}`, digest: idempotency.digest },
    clientId: "",
  };
}

/** `topic` and `part` are those of the unmet condition; a receipt has no topic. */
export function errorOf(
  broker: Pick<Broker, "eventId">,
  { code, detail, unmet }: Failed,
  topic: string | undefined,
  part?: string,
): JangadaError {
  if (unmet === undefined) return new JangadaError(code, detail);
  const where = part === undefined ? "" : `${part}: `;
  if (topic === undefined) return new UnmetCondition(code, where + ERROR_CODES[code], { part });
  const version = unmet.position === 0 ? null : broker.eventId(unmet.position);
  const found = version === null ? "no retained message" : `a retained message of version ${version}`;
  const text = `${where}${JSON.stringify(topic)} has ${found}, so nothing was changed; read it again, and decide anew`;
  return new UnmetCondition(code, text, { part, topic, version });
}
