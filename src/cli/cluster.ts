/** `jangada cluster`: shows and changes the group's members and leader, over HTTP at any node. */

import { parseCatchUp } from "../../cluster/catch-ups.js";
import { checkValue, nodeNumber, peerAddress, toggle } from "../config/kinds.js";
import { catchUpText } from "../replica/catch-up-watch.js";
import { type CliCommand, type Given, optionsHelp, readArguments } from "./base/command.js";
import { ClientFailure } from "./base/failure.js";
import { oneLine, print } from "./base/output.js";
import { askedVerb, type Verb, type Verbs } from "./base/verbs.js";
import { address, type Fields, fieldsOf, jsonOf, type RequestParts, request } from "./remote/http.js";
import { logIn, nodeOptions } from "./remote/log-in.js";

const options = {
  learner: { kind: toggle(), help: "add: the new member serves clients but never votes" },
  local: {
    kind: toggle(),
    help: "status: use this node's own data, which works without a leader but may be out of date",
  },
  json: { kind: toggle(), help: "print the node's answer as one line of JSON" },
  ...nodeOptions,
};

type ClusterOptions = Given<typeof options>;

const WORDS: ReadonlyMap<string, Verb<ClusterOptions>> = new Map([
  ["status", { takes: [], run: status }],
  ["add", { takes: ["ID", "HOST:PORT"], run: add }],
  ["remove", { takes: ["ID"], run: remove }],
  ["promote", { takes: ["ID"], run: promote }],
  ["transfer", { takes: ["[ID]"], run: transfer }],
]);

const ONLY_WITH = { learner: ["add"], local: ["status"] };

const verbs: Verbs<ClusterOptions> = { command: "cluster", words: WORDS, onlyWith: ONLY_WITH };

export const cluster: CliCommand = {
  name: "cluster",
  usage: "cluster status|add|remove|promote|transfer",
  summary: "show the cluster's status, and change its members or its leader",
  options,
  verbs,
  details: () => `Subcommands:
  cluster status [--local]               show the members, the leader, the edges, and who is behind
  cluster add ID HOST:PORT [--learner]   add a member with this id and peer address
  cluster remove ID                      remove a member; its id can never be used again
  cluster promote ID                     make a learner a voter
  cluster transfer [ID]                  make this member the leader; without ID, any other voter

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options);
    const { verb, args } = askedVerb(verbs, positionals, given);
    await verb.run(await logIn(given), args, given);
    return 0;
  },
};

/** The node id among the arguments. Throws `ConfigError`. */
function idOf(args: readonly string[]): string {
  return checkValue(nodeNumber(), args[0], "ID");
}

async function status(base: URL, _args: readonly string[], given: ClusterOptions): Promise<void> {
  const isLocal = given.local === true;
  const query = { consistency: isLocal ? "local" : undefined };
  const group = fieldsOf(jsonOf(await request(address(base, "cluster", query))));
  if (given.json === true) {
    await print(`${JSON.stringify(group)}\n`);
    return;
  }
  // Only the leader knows the other members' progress.
  const knowsAll = !isLocal || group["nodeId"] === group["leaderId"];
  await print(`${leaderLine(group)}\n${memberTable(group, knowsAll)}${edgeTable(group)}`);
}

/** One line: the answering node, the leader, the term and the indexes. */
export function leaderLine({ nodeId, leaderId, term, commitIndex, appliedIndex }: Fields): string {
  const leader = leaderId === "" ? "no leader" : `leader ${textOf(leaderId)}`;
  const places = `term ${textOf(term)}, commit ${textOf(commitIndex)}, applied here ${textOf(appliedIndex)}`;
  return `node ${textOf(nodeId)} answers: ${leader}, ${places}`;
}

const COLUMNS = ["id", "role", "peer", "alive", "match", "lag"];

/** A line for each member. `knowsAll`: the answer has every member's progress. Throws `ClientFailure`. */
export function memberTable({ members, commitIndex }: Fields, knowsAll: boolean): string {
  if (!Array.isArray(members)) throw new ClientFailure("bad_answer", "the answer has no members");
  const hasWorkers = members.some((member: unknown) => Number(fieldsOf(member)["workers"]) > 0);
  const rows = members.map((member: unknown) => {
    const { id, role, peer, alive, matchIndex, catchUp, workers } = fieldsOf(member);
    const isNumber = typeof matchIndex === "number" && typeof commitIndex === "number";
    const lag = isNumber ? String(Math.max(0, commitIndex - matchIndex)) : "-";
    // A new leader reports index 0 for a member that is down, which must not look like an empty disk.
    const isKnown = knowsAll && (alive === true || matchIndex !== 0);
    const places = isKnown ? [textOf(matchIndex), lag] : ["-", "-"];
    if (hasWorkers) places.push(alive === true ? textOf(workers) : "-");
    const progress = parseCatchUp(catchUp);
    if (progress !== undefined) places.push(`catching up: ${catchUpText(progress)}`);
    return [textOf(id), textOf(role), textOf(peer), alive === true ? "yes" : "no", ...places];
  });
  return tableOf(hasWorkers ? [...COLUMNS, "workers"] : COLUMNS, rows);
}

const EDGE_COLUMNS = ["edge", "member", "clients", "lag", "version", "mqtt", "http", "since"];

/** An empty line and a line for each edge; "" without edges. */
export function edgeTable({ edges }: Fields): string {
  if (!Array.isArray(edges) || edges.length === 0) return "";
  const rows = edges.map((edge: unknown) => {
    const { name, member, clients, lag, version, mqtt, http, since } = fieldsOf(edge);
    const time = new Date(Number(since)).toJSON()?.replace(/\.\d+Z$/, "Z");
    return [name, member, clients, lag, version, mqtt, http, time].map(textOf);
  });
  return `\n${tableOf(EDGE_COLUMNS, rows)}`;
}

function tableOf(columns: readonly string[], rows: readonly (readonly string[])[]): string {
  const table = [columns, ...rows];
  const widths = columns.map((_, column) => Math.max(...table.map((row) => row[column]?.length ?? 0)));
  return table
    .map(
      (row) =>
        `${row
          .map((text, column) => text.padEnd(widths[column] ?? 0))
          .join("  ")
          .trimEnd()}\n`,
    )
    .join("");
}

/** A value of an answer as one word of a line. */
function textOf(value: unknown): string {
  if (value === null || value === undefined || value === "") return "-";
  return oneLine(typeof value === "string" ? value : JSON.stringify(value));
}

async function add(base: URL, args: readonly string[], given: ClusterOptions): Promise<void> {
  const id = idOf(args);
  const peer = checkValue(peerAddress(), args[1], "HOST:PORT");
  const learner = given.learner === true;
  const ticket = fieldsOf(
    jsonOf(await request(address(base, "cluster/members"), post({ id, peer, learner }))),
  );
  if (given.json === true) await print(`${JSON.stringify(ticket)}\n`);
  else await print(`added ${id}${learner ? " as a learner" : "; it votes when it has caught up"}\n`);
}

async function remove(base: URL, args: readonly string[]): Promise<void> {
  const id = idOf(args);
  await request(address(base, `cluster/members/${id}`), { method: "DELETE" });
  await print(`removed ${id}\n`);
}

async function promote(base: URL, args: readonly string[], given: ClusterOptions): Promise<void> {
  const id = idOf(args);
  const answer = jsonOf(await request(address(base, `cluster/members/${id}/promote`), { method: "POST" }));
  if (given.json === true) await print(`${JSON.stringify(answer)}\n`);
  else await print(`${id} votes, or will when it has caught up\n`);
}

async function transfer(base: URL, args: readonly string[], given: ClusterOptions): Promise<void> {
  const to = args.length === 0 ? {} : { id: idOf(args) };
  const answer = fieldsOf(jsonOf(await request(address(base, "cluster/leader"), post(to))));
  if (given.json === true) await print(`${JSON.stringify(answer)}\n`);
  else await print(`node ${textOf(answer["leaderId"])} leads\n`);
}

function post(body: object): RequestParts {
  return {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  };
}
