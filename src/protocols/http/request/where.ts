/** Parses `?where=`, the conditions on a payload's fields that series and watches take. */
import * as z from "zod";
import { invalid } from "../../../base/errors.ts";
import { CONDITION_RULE, type FieldCondition, parseCondition } from "../../../base/fields/syntax.ts";

const CONDITIONS_MAX = 8;
const TOO_MANY = `?where= is given at most ${CONDITIONS_MAX} times`;

export const whereParameter = z.array(z.string()).max(CONDITIONS_MAX, TOO_MANY).optional();

/** Throws `invalid_request`. */
export function conditionsIn(texts: readonly string[]): readonly FieldCondition[] {
  if (texts.length > CONDITIONS_MAX) throw invalid(TOO_MANY);
  return texts.map((text) =>
    parseCondition(text, (cause) =>
      invalid(`?where= ${cause}: it is ${CONDITION_RULE}; repeat it for several`),
    ),
  );
}
