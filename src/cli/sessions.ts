/**
 * `jangada sessions`: lists, shows and deletes the cluster's MQTT sessions, through the HTTP API of any node.
 */

import type * as Wire from "../../clients/js/src/wire.ts";
import { oneOf, toggle } from "../config/kinds.ts";
import type { CliCommand, Given } from "./base/command.ts";
import { formatFields, timeText } from "./base/describe.ts";
import { ClientFailure } from "./base/failure.ts";
import { counted, oneLine, print, report } from "./base/output.ts";
import { verbCommand } from "./base/verbs.ts";
import { call, consistencyOf, rowsOf } from "./remote/api.ts";
import { confirmRemovals, countRemovals } from "./remote/confirmation.ts";
import { nodeOptions, selectNode } from "./remote/select-node.ts";
import { lagText } from "./top/overview-text.ts";

const options = {
  sort: {
    kind: oneOf(["created", "lag"]),
    help: "ls: created lists the oldest session first, and lag the one that is furthest behind",
  },
  local: {
    kind: toggle(),
    help: "read this node's local state, which works without a leader but may be stale",
  },
  yes: {
    kind: toggle(),
    help: "rm: do not ask before skipping the messages that wait for the session, or for a group that ends with it",
  },
  json: { kind: toggle(), help: "print one line of JSON for each session" },
  ...nodeOptions,
};

type SessionOptions = Given<typeof options>;

export const sessions: CliCommand = verbCommand({
  name: "sessions",
  usage: "sessions ls|show|rm [CLIENT-ID]",
  summary: "list, show and delete MQTT sessions",
  options,
  verbs: {
    ls: { takes: [], flags: ["sort", "local"], run: list },
    show: { takes: ["CLIENT-ID"], flags: ["local"], run: show },
    rm: { takes: ["CLIENT-ID"], flags: ["yes"], run: remove },
  },
  help: `Subcommands:
  sessions ls               list the sessions
  sessions show CLIENT-ID   show one session with its subscriptions
  sessions rm CLIENT-ID     delete a session, and disconnect its client

To see why a client is offline, or which messages it has missed, use clients show CLIENT-ID.`,
  target: selectNode,
});

/**
 * Matches client ids that must be sent in the query instead of the path. URL normalization removes `.` and
 * `..` segments, and proxies rewrite slashes.
 */
const UNFIT_FOR_PATHS = /^\.\.?$|[/\\]/;

/** Sends a GET or DELETE request for one session, and returns the response. */
async function askAbout(
  base: URL,
  id: string,
  method: "GET" | "DELETE",
  query: Partial<ReturnType<typeof consistencyOf>> = {},
): Promise<object> {
  if (id === "")
    throw new ClientFailure(
      "invalid_request",
      "the client id is empty: a client that sends none is given one, which jangada sessions ls shows",
    );
  return UNFIT_FOR_PATHS.test(id)
    ? call(base, `${method} session`, {}, { query: { id, ...query } })
    : call(base, `${method} sessions/${encodeURIComponent(id)}`, {}, { query });
}

async function list(base: URL, _args: readonly string[], given: SessionOptions): Promise<void> {
  const query = { sort: given.sort, ...consistencyOf(given) };
  for await (const row of rowsOf<Wire.Session>(base, { path: "sessions", query }, { clientId: "string" }))
    await report(given, row, [cellsOf(row)]);
}

function cellsOf(session: Wire.Session): readonly string[] {
  const { clientId, connected, node, endsAt, kept, subscriptions, user } = session;
  const end = typeof endsAt === "number" ? `offline, ends ${timeText(endsAt)}` : "offline";
  const place = connected ? `connected to node ${node}` : end;
  // Show the number of subscriptions only for a persistent session (`kept`). This listing comes from the
  // replicated state, which does not contain the subscriptions of other sessions. `GET /clients` shows those.
  const follows = kept ? counted(subscriptions, "subscription") : "not kept";
  return [clientId, place, follows, `lag ${lagText(session)}`, ...(user ? [`user ${user}`] : [])];
}

async function show(base: URL, [id = ""]: readonly string[], given: SessionOptions): Promise<void> {
  const session = await askAbout(base, id, "GET", consistencyOf(given));
  await report(given, session, formatFields(session));
}

async function remove(base: URL, [id = ""]: readonly string[], given: SessionOptions): Promise<void> {
  // An empty id is refused by the request below.
  if (id !== "") await confirmRemovals(given, () => countRemovals(base, { session: id }));
  await askAbout(base, id, "DELETE");
  await print(`forgot ${oneLine(id)}\n`);
}
