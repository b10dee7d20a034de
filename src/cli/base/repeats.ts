/**
 * Makes it safe to repeat a command that removes something. A node responds with 404 if the thing does not
 * exist. The command has then reached its goal, so it succeeds, and says that it has changed nothing.
 */
import { type ErrorCode, hasCode } from "../../../clients/js/src/base/errors.ts";
import { quoted } from "../../../common/format.ts";
import { note, oneLine, report } from "./output.ts";

interface Output {
  readonly json?: boolean;
}

interface Removal {
  /** The error code with which a node says that there is nothing to remove. */
  readonly code: ErrorCode;
  /** Says what is missing. It gets the command's arguments, quoted for a shell. */
  readonly missing: (first: string, second: string) => string;
}

const REMOVALS: Readonly<Record<string, Removal>> = {
  "alarm forget": { code: "topic_not_found", missing: (name, topic) => `${name} does not watch ${topic}` },
  "alarm rm": { code: "alarm_not_found", missing: (name) => `there is no alarm rule ${name}` },
  "consumer rm": { code: "consumer_not_found", missing: (name) => `there is no consumer ${name}` },
  "delayed rm": {
    code: "delayed_not_found",
    missing: (topic, key) =>
      `no message ${key} waits for ${topic}; it may have been published already, or be another user's, which only an administrator can cancel`,
  },
  "import rm": { code: "topic_not_found", missing: (topic) => `${topic} has no imported readings` },
  "issuer rm": { code: "issuer_not_found", missing: (name) => `there is no issuer ${name}` },
  "retention rm": {
    code: "rule_not_found",
    missing: (filter) => `no retention rule has exactly the filter ${filter}`,
  },
  "schema rm": {
    code: "schema_not_found",
    missing: (filter) => `no schema has exactly the filter ${filter}`,
  },
  "sessions rm": { code: "session_not_found", missing: (id) => `there is no session ${id}` },
  "share rm": { code: "share_not_found", missing: (group) => `there is no group ${group}` },
};

/**
 * Reports that a command has changed nothing, because its result already holds. The text goes to standard error,
 * so that a misspelt name is noticed even if a script discards the output.
 */
export function reportUnchanged(given: Output, why: string): Promise<void> {
  note(`nothing was changed: ${oneLine(why)}`);
  return report(given, { unchanged: why }, []);
}

/** Handles the failure of `command`, such as "alarm rm". Rethrows it unless there was nothing to remove. */
export async function rethrowUnlessGone(
  failure: unknown,
  command: string,
  [first = "", second = ""]: readonly string[],
  given: Output,
): Promise<void> {
  const removal = REMOVALS[command];
  if (removal === undefined || !hasCode(failure, removal.code)) throw failure;
  await reportUnchanged(given, removal.missing(quoted(first), quoted(second)));
}
