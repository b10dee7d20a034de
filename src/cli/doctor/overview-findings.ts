/** Reports the problems in the cluster overview that `jangada doctor` cannot derive from a node's metrics. */

import { JangadaError } from "../../../clients/js/src/errors.js";
import type * as Wire from "../../../clients/js/src/wire.js";
import { escaped } from "../../../common/format.js";
import { call } from "../remote/api.js";
import { type Finding, warning } from "./examinations.js";

const KINDS: ReadonlySet<string> = new Set(["removed_early", "rule_cut_short", "settings_differ"]);

/**
 * Returns warnings for selected problems in the cluster overview, or none if this user cannot fetch the
 * overview.
 */
export async function overviewFindings(base: URL): Promise<readonly Finding[]> {
  try {
    const query = { since: Date.now() };
    const { problems } = await call<Wire.Overview>(base, "GET overview", { problems: "array" }, { query });
    return problems
      .filter(({ kind }) => KINDS.has(kind))
      .map(({ cause, topics, remedy }) => {
        const names = topics.length === 0 ? "" : ` Topics: ${escaped(topics.join(", "))}.`;
        return warning(`${cause}${names} ${remedy}`);
      });
  } catch (failure) {
    if (failure instanceof JangadaError) return [];
    throw failure;
  }
}
