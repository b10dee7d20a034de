/** Rewords a node's HTTP error texts for the command line. */

/** Headers, queries and routes in error texts, with their command-line equivalents. */
const COMMAND_WORDS: readonly (readonly [http: string, command: string])[] = [
  ["ask for ?consistency=local", "ask with --local"],
  ["use ?from=earliest", "use --from earliest"],
  ["POST /topics to create it", "create it with jangada topics create"],
  ["GET /sessions lists them", "jangada sessions ls lists them"],
  ["DELETE /sessions/:id", "end them with jangada sessions rm"],
  ["GET /cluster lists them", "jangada cluster status lists them"],
  // The command adds a remedy of its own.
  [": send a name and password (curl -u NAME) or a bearer token, or log in on the dashboard", ""],
  [": an administrator can grant it", ""],
  // Only `pub` has a key, and names it.
  ["; ask again with the same Idempotency-Key", ""],
  ["this Idempotency-Key", "this --key"],
];

/** `retryAfterMs` is from the answer's `Retry-After`. */
export function inCommandWords(text: string, retryAfterMs: number | undefined): string {
  const wait = retryAfterMs === undefined ? "in a moment" : `after ${retryAfterMs / 1_000} s`;
  return COMMAND_WORDS.reduce(
    (said, [http, command]) => said.replaceAll(http, command),
    text.replaceAll("after the Retry-After seconds", wait),
  );
}
