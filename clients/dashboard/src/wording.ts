/**
 * Pure functions that put the node's errors and warnings into the page's words. The node words them for
 * programs and the CLI, so they name headers, query parameters and JSON fields that the page does not have.
 */

export const NO_RESPONSE = "the node does not respond";
export const NO_LEADER = "the node knows no leader, as during an election or while most members are down";

/** The texts that replace the node's whole message for an error code. */
const BY_CODE: Readonly<Record<string, string>> = {
  unreachable: NO_RESPONSE,
  no_leader: NO_LEADER,
  outcome_unknown: "the node could not confirm this; check whether it was done before you try again",
  consumer_not_found: "nothing has this name; it may have been removed",
  share_not_found: "there is no such shared subscription; it may have been removed",
  topic_not_found: "there is no such topic; it may have been deleted",
  job_not_found: "the message is no longer failing or a dead letter",
  invalid_cursor: "this event id is not one of this cluster; leave it out, or start from earliest",
  retention_full: "the budget of the topic's retention rule is full; raise it on the Retention tab",
};

const PHRASES: readonly (readonly [api: RegExp, page: string])[] = [
  [/; retry after the Retry-After seconds$/, "; try again in a moment"],
  [/; (?:GET \/\S+|`jangada [a-z]+ ls`) lists [a-z ]+$/, ""],
  [/ If a # was to follow, write it as %23 in the address\.$/, " To match all topics below it, add a #."],
  [/^(?:filter: )?\?filter= is empty;.*/, "enter a topic or a filter"],
  // The form of a retention rule calls `bytes` the budget, and `last` the last messages.
  [/^The rule has no bytes,(.*) Give it bytes of its own\.$/, "The rule has no budget,$1 Give it one."],
  [/^(Its topics already take .*|At the rate and the size .*) more bytes\b/, "$1 a larger budget"],
  [/(when its budget is full); give it bytes too$/, "$1; enter a budget too"],
  [
    /^a rule needs at least one of age, bytes and last$/,
    "enter an age, a budget or a number of last messages",
  ],
  [/^age, bytes and last must be above 0;.*/, "each limit must be above 0; leave a field empty for no limit"],
  [/, or a whole number of bytes$/, ""],
  // These are the default messages of the node's validation library.
  [/Too small: expected (?:number|int) to be >=(\S+)$/, "must be at least $1"],
  [/Too small: expected (?:number|int) to be >(\S+)$/, "must be above $1"],
  [/Too big: expected (?:number|int) to be <=(\S+)$/, "must be at most $1"],
  [/Too small: expected (?:string|array) to have >=1 \w+$/, "must not be empty"],
  [/Too big: expected (?:string|array) to have <=(\S+ \w+)$/, "may have at most $1"],
  [/Invalid input: expected int, received \w+$/, "must be a whole number"],
  [/Invalid input: expected number, received \w+$/, "must be a number"],
];

/** Rewords a text of the node. `code` is that of the error, if the text is an error's. */
export function inPageWords(text: string, code = ""): string {
  return BY_CODE[code] ?? PHRASES.reduce((worded, [api, page]) => worded.replace(api, page), text);
}

/**
 * Replaces the JSON field with which an error begins, such as `last:`, `filters.0:` or `patch.maxRate:`, with
 * the label of the form's field of that name. `labelOf` returns "" if the form has none.
 */
export function withFieldLabel(text: string, labelOf: (field: string) => string): string {
  return text.replace(/^(?:patch\.)?(\w+)(?:\.\d+)?(?=: )/, (path, field: string) => labelOf(field) || path);
}
