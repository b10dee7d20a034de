/** Detects a node that does not know an option of a stream, as happens during a rolling upgrade. */

import { JangadaError } from "../base/errors.ts";
import type { FetchResponse } from "../credentials/credentials.ts";
import type { Query } from "./address.ts";

/** The response header in which a node lists unknown query parameters, as in `ttl; nearest=expires, colour`. */
const HEADER = "jangada-unknown-parameters";
/** The parameters without which a stream is still right. */
const OPTIONAL = ["reach", "preferList", "replaceInfo"];

/**
 * Throws `unsupported` if the node does not know a parameter in `query`. It ignores such a parameter in a read, and
 * would send other events than were asked for. Other names do not count, because a proxy may add parameters.
 */
export function checkKnownParameters(query: Query, { headers }: FetchResponse): void {
  const listed = headers.get(HEADER)?.split(", ") ?? [];
  const unknown = listed
    .map((entry) => entry.replace(/;.*/, ""))
    .find((name) => query[name] !== undefined && !OPTIONAL.includes(name));
  if (unknown !== undefined)
    throw new JangadaError("unsupported", `the node is too old for "${unknown}": upgrade all nodes`);
}
