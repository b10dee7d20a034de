/** `jangada sessions`: the MQTT sessions of the whole group, over HTTP from any node. */

import { oneOf, toggle } from "../config/kinds.js";
import { type CliCommand, type Given, optionsHelp, readArguments } from "./base/command.js";
import { ClientFailure } from "./base/failure.js";
import { oneLine, print } from "./base/output.js";
import { askedVerb, type Verb, type Verbs } from "./base/verbs.js";
import { described, rowsOf, timeText } from "./remote/answers.js";
import { address, type Fields, fieldsOf, jsonOf, request } from "./remote/http.js";
import { logIn, nodeOptions } from "./remote/log-in.js";
import { lagText } from "./top/overview-text.js";

const options = {
  sort: {
    kind: oneOf(["created", "lag"]),
    help: "ls: created lists the oldest session first, and lag the one that is furthest behind",
  },
  local: {
    kind: toggle(),
    help: "use this node's own data, which works without a leader but may be out of date",
  },
  json: { kind: toggle(), help: "print one line of JSON for each session" },
  ...nodeOptions,
};

type SessionOptions = Given<typeof options>;

const WORDS: ReadonlyMap<string, Verb<SessionOptions>> = new Map([
  ["ls", { takes: [], run: list }],
  ["show", { takes: ["CLIENT-ID"], run: show }],
  ["rm", { takes: ["CLIENT-ID"], run: remove }],
]);

const verbs: Verbs<SessionOptions> = {
  command: "sessions",
  words: WORDS,
  onlyWith: { sort: ["ls"], local: ["ls", "show"] },
};

export const sessions: CliCommand = {
  name: "sessions",
  usage: "sessions ls|show|rm [CLIENT-ID]",
  summary: "list, show and end MQTT sessions",
  options,
  verbs,
  details: () => `Subcommands:
  sessions ls               list the sessions
  sessions show CLIENT-ID   show one session with its subscriptions
  sessions rm CLIENT-ID     end a session, and disconnect its client

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options);
    const { verb, args } = askedVerb(verbs, positionals, given);
    await verb.run(await logIn(given), args, given);
    return 0;
  },
};

function consistencyOf(given: SessionOptions): { readonly consistency: string | undefined } {
  return { consistency: given.local === true ? "local" : undefined };
}

/** URLs drop the segments `.` and `..`, and proxies change slashes, so these ids stand in the query. */
const UNFIT_FOR_PATHS = /^\.\.?$|[/\\]/;

/** Sends a request about one session and returns the answer. */
async function askAbout(base: URL, id: string, method: string, given: SessionOptions): Promise<string> {
  if (id === "")
    throw new ClientFailure(
      "invalid_request",
      "the client id is empty: a client that sends none is given one, which jangada sessions ls shows",
    );
  const query = consistencyOf(given);
  const byPath = (): Promise<string> =>
    request(address(base, `sessions/${encodeURIComponent(id)}`, query), { method });
  if (!UNFIT_FOR_PATHS.test(id)) return byPath();
  return request(address(base, "session", { id, ...query }), { method }).catch((error: unknown) => {
    // An older node has only the path.
    if (error instanceof ClientFailure && error.code === "not_found" && !/^\.+$/.test(id)) return byPath();
    throw error;
  });
}

async function list(base: URL, _args: readonly string[], given: SessionOptions): Promise<void> {
  for await (const row of rowsOf(base, "sessions", { sort: given.sort, ...consistencyOf(given) })) {
    await print(given.json === true ? `${JSON.stringify(row)}\n` : listLine(row));
  }
}

function listLine({ clientId, connected, node, endsAt, kept, subscriptions, user, ...lag }: Fields): string {
  const end = typeof endsAt === "number" ? `offline, ends ${timeText(endsAt)}` : "offline";
  const place = connected === true ? `connected to node ${String(node)}` : end;
  const count = subscriptions === 1 ? "1 subscription" : `${String(subscriptions)} subscriptions`;
  // Only its own node knows the subscriptions of a session that is not kept; see `GET /clients` there.
  const follows = kept === true ? count : "not kept";
  const owner = user ? `\tuser ${oneLine(String(user))}` : "";
  return `${oneLine(String(clientId))}\t${place}\t${follows}\tlag ${lagText(lag)}${owner}\n`;
}

async function show(base: URL, [id = ""]: readonly string[], given: SessionOptions): Promise<void> {
  const answer = await askAbout(base, id, "GET", given);
  const session = fieldsOf(jsonOf(answer));
  await print(given.json === true ? `${JSON.stringify(session)}\n` : described(session, ""));
}

async function remove(base: URL, [id = ""]: readonly string[], given: SessionOptions): Promise<void> {
  await askAbout(base, id, "DELETE", given);
  await print(`forgot ${oneLine(id)}\n`);
}
