/**
 * Produces "did you mean" suggestions for unknown commands and flags, from synonyms, longer names and edit
 * distance.
 */

import editDistance from "damerau-levenshtein";

/**
 * The longest input to look for a suggestion for. A longer one is not a typo, and comparing it would waste
 * time.
 */
const WORD_LENGTH_MAX = 64;

/** The shortest input that is completed as a prefix of a known word. A shorter one is too ambiguous. */
const BEGINNING_LENGTH_MIN = 3;

/**
 * Returns the entry of `words` that the user probably meant by `word`. That is the closest one by edit
 * distance, if it is close enough for a typo. Otherwise it is the first one that begins with `word`, if any.
 */
export function nearestWord(word: string, words: readonly string[]): string | undefined {
  if (word.length > WORD_LENGTH_MAX) return undefined;
  let best: string | undefined;
  let bestDistance = Math.ceil(word.length / 3) + 1;
  for (const candidate of words) {
    const candidateDistance = editDistance(word.toLowerCase(), candidate.toLowerCase()).steps;
    if (candidateDistance < bestDistance && candidateDistance < candidate.length) {
      best = candidate;
      bestDistance = candidateDistance;
    }
  }
  if (best !== undefined || word.length < BEGINNING_LENGTH_MIN) return best;
  return [...words].find((candidate) => candidate.toLowerCase().startsWith(word.toLowerCase()));
}

const REMOVING: readonly string[] = ["rm", "remove", "delete", "del", "drop", "kick", "leave"];

/** Maps Jangada's commands and flags to the names that other brokers and tools use for them. */
const SYNONYMS: ReadonlyMap<string, readonly string[]> = new Map(
  Object.entries({
    serve: ["start", "run", "up", "broker"],
    pub: ["publish", "send", "produce", "post", "put"],
    sub: ["subscribe", "listen", "consume", "follow", "tail", "watch", "read"],
    top: ["stats", "monitor", "metrics"],
    bench: ["benchmark", "perf"],
    doctor: ["check", "health", "diagnose", "ping"],
    "topics ls": ["ls", "list"],
    "sessions ls": ["clients", "connections"],
    "cluster status": ["status", "info", "nodes", "members"],
    ls: ["list"],
    create: ["add", "new", "make"],
    show: ["get", "info", "describe", "inspect"],
    export: ["dump", "history", "cat"],
    status: ["ls", "list", "info", "show", "members", "nodes"],
    add: ["join"],
    transfer: ["leader", "step-down"],
    delete: REMOVING,
    remove: REMOVING,
    rm: REMOVING,
    "mqtt-port": ["p", "port"],
    "http-port": ["p", "port"],
    host: ["bind", "listen", "address", "addr"],
    config: ["c"],
    "data-dir": ["directory", "storage", "store-dir"],
    "log-level": ["v", "verbose", "debug", "quiet"],
    "initial-cluster": ["peers"],
    qos: ["q"],
    retain: ["r"],
    file: ["f"],
    ndjson: ["l", "lines"],
    expires: ["ttl"],
    count: ["C", "n", "limit"],
    format: ["F", "o", "output"],
    json: ["o", "output", "format"],
    from: ["since", "offset"],
    every: ["interval"],
    time: ["duration"],
  }),
);

/** The maximum number of suggestions for a partial name. More would not help the user. */
const SUGGESTIONS_MAX = 3;

function meantWords(word: string, words: readonly string[]): readonly string[] {
  if (words.includes(word)) return [word];
  const synonyms = words.filter((known) => SYNONYMS.get(known)?.includes(word));
  if (synonyms.length > 0) return synonyms;
  // Look for longer names that contain every part of the input, so that `retention` suggests `retention-age`
  // and `JANGADA_PORT` suggests `JANGADA_MQTT_PORT`.
  const parts = word.split(/[-_]/);
  const longer = words.filter(
    (known) => !known.startsWith("no-") && parts.every((part) => known.split(/[-_]/).includes(part)),
  );
  if (longer.length > 0) return longer.slice(0, SUGGESTIONS_MAX);
  const nearest = nearestWord(word, words);
  return nearest === undefined ? [] : [nearest];
}

/**
 * Suggests which of the known `words` the user meant by the unknown `word`. Returns an error message suffix
 * such as `"; did you mean --mqtt-port?"`, or "" if none is similar. `prefix`, such as `--`, is put before
 * each suggestion.
 */
export function suggestion(word: string, words: readonly string[], prefix = ""): string {
  const meant = meantWords(word, words).map((known) => prefix + known);
  return meant.length === 0 ? "" : `; did you mean ${meant.join(" or ")}?`;
}
