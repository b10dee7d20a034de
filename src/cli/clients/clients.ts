/** `jangada clients`: lists the clients of the whole cluster, and shows the report on one. */

import type * as Wire from "../../../clients/js/src/wire.ts";
import { ConfigError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { count, oneOf, printable } from "../../config/kinds.ts";
import { type CliCommand, type Given, jsonOption } from "../base/command.ts";
import { noteWarning, report } from "../base/output.ts";
import { verbCommand } from "../base/verbs.ts";
import { call } from "../remote/api.ts";
import { nodeOptions, selectNode } from "../remote/select-node.ts";
import { reportLines, rowCells, STATE_NAMES } from "./client-text.ts";

const EVENTS_SHOWN = 30;

const options = {
  state: {
    kind: oneOf(["connected", "offline", "closed", "refused"]),
    help: "ls: only the clients in this state; an offline client has a persistent session, and a closed one has none",
  },
  limit: {
    kind: count(1, limits.listLimitMax),
    help: `the number of clients for ls (default: ${limits.listLimitMax}), or of events for show (default: ${EVENTS_SHOWN})`,
  },
  protocol: {
    kind: oneOf(["mqtt", "sse", "http"]),
    help: "show: the client's protocol (default: mqtt)",
  },
  node: { kind: printable("NODE"), help: "show: the node of an event stream, whose id is unique only there" },
  json: jsonOption,
  ...nodeOptions,
};

type ClientOptions = Given<typeof options>;

export const clients: CliCommand = verbCommand({
  name: "clients",
  usage: "clients [ls [TEXT] | show CLIENT-ID]",
  summary: "list clients, and explain why one is offline or has missed messages",
  options,
  verbs: {
    ls: { takes: ["[TEXT]"], flags: ["state", "limit"], run: list },
    show: { takes: ["CLIENT-ID"], flags: ["limit", "protocol", "node"], run: show },
  },
  defaultVerb: "ls",
  help: `Subcommands:
  clients [ls]             list the clients of all nodes, by id
  clients ls TEXT          list those whose id, user or address contains the text
  clients show CLIENT-ID   show a client's state, subscriptions, pending and dropped messages,
                           and its connects and disconnects with their reasons

The connects and disconnects survive a restart after jangada presence clients on.`,
  check(verb, [id]) {
    if (verb === "show" && id === "")
      throw new ConfigError(
        "the client id is empty: a client that sends none is given one, which jangada clients shows",
      );
  },
  target: selectNode,
});

async function list(base: URL, [search]: readonly string[], given: ClientOptions): Promise<void> {
  const state = Object.entries(STATE_NAMES).find(([, name]) => name === given.state)?.[0];
  const query = { search, state, sort: "id", limit: given.limit ?? limits.listLimitMax };
  const found = await call<Wire.ClientList>(base, "GET cluster/clients", { clients: "array" }, { query });
  for (const row of found.clients) await report(given, row, [rowCells(row)]);
  if (found.more)
    noteWarning(`only the first ${query.limit} clients are listed: narrow the list with ls TEXT or --state`);
  noteUnanswered(found);
}

async function show(base: URL, [id]: readonly string[], given: ClientOptions): Promise<void> {
  const query = { id, edge: given.protocol, node: given.node };
  const shape = { diagnosis: "object", events: "array", subscriptions: "array" } as const;
  const found = await call<Wire.ClientReport>(base, "GET client", shape, { query });
  await report(given, found, reportLines(found, given.limit ?? EVENTS_SHOWN));
  noteUnanswered(found);
}

function noteUnanswered({ unanswered }: Pick<Wire.ClientList, "unanswered">): void {
  for (const node of unanswered)
    noteWarning(`node ${node} did not respond, so what only it knows about its clients is missing`);
}
