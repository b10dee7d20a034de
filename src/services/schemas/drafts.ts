/** The drafts of JSON Schema that a schema can name in `$schema`. */

import { Ajv, type Options } from "ajv";
import { Ajv2019 } from "ajv/dist/2019.js";
import { Ajv2020 } from "ajv/dist/2020.js";
import Ajv4 from "ajv-draft-04";

export interface Draft {
  readonly Validator: new (options: Options) => Ajv;
  /** Whether the draft ignores the keywords beside a `$ref`. */
  readonly hasLoneReferences?: true;
  /** Whether the draft was added with strict schemas, so that a node of cluster version 12 may not know it. */
  readonly needsStrict?: true;
}

const NEWEST = "json-schema.org/draft/2020-12/schema";
const DRAFTS = new Map<string, Draft>([
  [NEWEST, { Validator: Ajv2020 }],
  ["json-schema.org/draft/2019-09/schema", { Validator: Ajv2019 }],
  ["json-schema.org/draft-07/schema", { Validator: Ajv, hasLoneReferences: true }],
  // Draft 7 only added keywords to draft 6.
  ["json-schema.org/draft-06/schema", { Validator: Ajv, hasLoneReferences: true, needsStrict: true }],
  [
    "json-schema.org/draft-04/schema",
    { Validator: Ajv4.default, hasLoneReferences: true, needsStrict: true },
  ],
]);

/** Returns the draft that a `$schema` names. Throws an `Error` if it cannot be used. */
export function draftOf($schema: unknown, isStrict: boolean): Draft {
  const draft = DRAFTS.get($schema === undefined ? NEWEST : String($schema).replace(/^https?:\/\/|#$/g, ""));
  if (draft === undefined)
    throw new Error(
      `its $schema must name draft 2020-12, 2019-09, 7, 6 or 4, and not ${JSON.stringify($schema)}`,
    );
  if (draft.needsStrict && !isStrict)
    throw new Error("drafts 4 and 6 can be used once all nodes are upgraded, and the cluster version is 13");
  return draft;
}
