/**
 * `jangada cluster`: shows and changes the cluster's members and leader, through the HTTP API of any node.
 */

import { hasCode } from "../../clients/js/src/base/errors.ts";
import type * as Wire from "../../clients/js/src/wire.ts";
import { parseCatchUp } from "../../cluster/catch-ups.ts";
import { checkValue, nodeNumber, peerAddress, toggle } from "../config/kinds.ts";
import { catchUpText } from "../replica/watches/catch-up-watch.ts";
import type { CliCommand, Given } from "./base/command.ts";
import { ClientFailure } from "./base/failure.ts";
import { oneLine, print, report } from "./base/output.ts";
import { verbCommand } from "./base/verbs.ts";
import { call } from "./remote/api.ts";
import { clusterOf } from "./remote/node-facts.ts";
import { nodeOptions, selectNode } from "./remote/select-node.ts";

const options = {
  learner: {
    kind: toggle(),
    help: "add: add the member as a learner, which serves clients but does not vote",
  },
  local: {
    kind: toggle(),
    help: "status: read this node's local state, which works without a leader but may be stale",
  },
  json: { kind: toggle(), help: "print the node's response as one line of JSON" },
  ...nodeOptions,
};

type ClusterOptions = Given<typeof options>;

export const cluster: CliCommand = verbCommand({
  name: "cluster",
  usage: "cluster status|add|remove|promote|transfer",
  summary: "show the cluster's status, and change its members or its leader",
  options,
  verbs: {
    status: { takes: [], flags: ["local"], run: status },
    add: { takes: ["ID", "HOST:PORT"], flags: ["learner"], run: add },
    remove: { takes: ["ID"], run: remove },
    promote: { takes: ["ID"], run: promote },
    transfer: { takes: ["[ID]"], run: transfer },
  },
  help: `Subcommands:
  cluster status [--local]               show the members, edges, lag and fault tolerance
  cluster add ID HOST:PORT [--learner]   add a member with this id and peer address
  cluster remove ID                      remove a member; its id can never be used again
  cluster promote ID                     make a learner a voter
  cluster transfer [ID]                  make this member the leader; without ID, any other voter`,
  target: selectNode,
});

/** Returns the first argument as a node id. Throws `ConfigError` if it is invalid. */
function idOf(args: readonly string[]): string {
  return checkValue(nodeNumber(), args[0], "ID");
}

async function status(base: URL, _args: readonly string[], given: ClusterOptions): Promise<void> {
  const isLocal = given.local === true;
  try {
    const group = await clusterOf(base, isLocal);
    await report(given, group, statusText(group, isLocal));
  } catch (failure) {
    if (isLocal || given.json === true || !hasCode(failure, "no_leader")) throw failure;
    // The command still fails, and prints no JSON, because scripts take success or a response as proof of a leader.
    const group = await clusterOf(base, true).catch(() => Promise.reject(failure));
    await print(statusText(group, true));
    throw new ClientFailure(
      "no_leader",
      "no leader confirmed this status, so it is the node's own view and may be stale; jangada doctor names the cause",
    );
  }
}

function statusText(group: Wire.Cluster, isLocal: boolean): string {
  // Only the leader knows the other members' progress.
  const knowsAll = !isLocal || group.nodeId === group.leaderId;
  const tables = `${memberTable(group, knowsAll)}${edgeTable(group)}`;
  const tolerance = group.tolerance === undefined ? "" : `\n${toleranceLine(group, group.tolerance)}\n`;
  return `${leaderLine(group)}\n${tables}${tolerance}`;
}

/**
 * Formats a status line with the responding node, the leader, the Raft term, and the commit and applied
 * indexes.
 */
export function leaderLine({ nodeId, leaderId, term, commitIndex, appliedIndex }: Wire.Cluster): string {
  const leader = leaderId === "" ? "no leader" : `leader ${textOf(leaderId)}`;
  const places = `term ${textOf(term)}, commit ${textOf(commitIndex)}, applied here ${textOf(appliedIndex)}`;
  return `node ${textOf(nodeId)} answers: ${leader}, ${places}`;
}

/** Formats the fault tolerance, and points to the cause if it is lower than the number of voters allows. */
function toleranceLine({ members }: Wire.Cluster, { failures, summary }: Wire.Tolerance): string {
  const voters = members.filter(({ role }) => role !== "learner").length;
  const isDegraded = failures < Math.floor((voters - 1) / 2);
  return `${textOf(summary)}${isDegraded ? " jangada doctor names the cause." : ""}`;
}

const COLUMNS = ["id", "role", "peer", "alive", "match", "lag"];

/**
 * Formats the members as a table. `knowsAll` says whether the response includes every member's replication
 * progress.
 */
export function memberTable(
  { members = [], commitIndex = 0 }: Partial<Wire.Cluster>,
  knowsAll: boolean,
): string {
  const hasWorkers = members.some(({ workers }) => workers > 0);
  const rows = members.map(({ id, role, peer, alive, matchIndex, catchUp, workers }) => {
    const lag = String(Math.max(0, commitIndex - matchIndex));
    // Show a member's match index as unknown if it is 0 and the member is down. A new leader reports 0 for a
    // member that it has not reached, which would look as if that member had lost its log.
    const isKnown = knowsAll && (alive || matchIndex !== 0);
    const places = isKnown ? [textOf(matchIndex), lag] : ["-", "-"];
    if (hasWorkers) places.push(alive ? textOf(workers) : "-");
    const progress = parseCatchUp(catchUp);
    if (progress !== undefined) places.push(`catching up: ${catchUpText(progress)}`);
    return [textOf(id), textOf(role), textOf(peer), alive ? "yes" : "no", ...places];
  });
  return tableOf(hasWorkers ? [...COLUMNS, "workers"] : COLUMNS, rows);
}

const EDGE_COLUMNS = ["edge", "member", "clients", "lag", "version", "mqtt", "http", "since"];

/**
 * Formats a table of the edge nodes, which serve clients without taking part in Raft. An empty line precedes
 * it. Returns "" if there are none.
 */
export function edgeTable({ edges }: Pick<Wire.Cluster, "edges">): string {
  if (edges.length === 0) return "";
  const rows = edges.map(({ name, member, clients, lag, version, mqtt, http, since }) => {
    const time = new Date(since).toJSON()?.replace(/\.\d+Z$/, "Z");
    return [name, member, clients, lag, version, mqtt, http, time].map(textOf);
  });
  return `\n${tableOf(EDGE_COLUMNS, rows)}`;
}

function tableOf(columns: readonly string[], rows: readonly (readonly string[])[]): string {
  const table = [columns, ...rows];
  const widths = columns.map((_, column) => Math.max(...table.map((row) => row[column]?.length ?? 0)));
  const lines = table.map((row) => row.map((text, column) => text.padEnd(widths[column] ?? 0)).join("  "));
  return lines.map((line) => `${line.trimEnd()}\n`).join("");
}

/** Formats a response field for a table cell. A missing or empty value becomes "-". */
function textOf(value: string | number | null): string {
  return oneLine(String(value ?? "")) || "-";
}

async function add(base: URL, args: readonly string[], given: ClusterOptions): Promise<void> {
  const id = idOf(args);
  const peer = checkValue(peerAddress(), args[1], "HOST:PORT");
  const learner = given.learner === true;
  const body: Wire.NewMember = { id, peer, learner };
  const ticket = await call<Wire.JoinTicket>(base, "POST cluster/members", {}, { body });
  await report(given, ticket, [
    `added ${id}${learner ? " as a learner" : "; it votes when it has caught up"}`,
  ]);
}

async function remove(base: URL, args: readonly string[]): Promise<void> {
  const id = idOf(args);
  await call(base, `DELETE cluster/members/${id}`);
  await print(`removed ${id}\n`);
}

async function promote(base: URL, args: readonly string[], given: ClusterOptions): Promise<void> {
  const id = idOf(args);
  const response = await call<Wire.MemberId>(base, `POST cluster/members/${id}/promote`);
  await report(given, response, [`${id} votes, or will when it has caught up`]);
}

async function transfer(base: URL, args: readonly string[], given: ClusterOptions): Promise<void> {
  const body: Wire.NewLeader = args.length === 0 ? {} : { id: idOf(args) };
  const response = await call<Wire.LeaderId>(base, "POST cluster/leader", { leaderId: "string" }, { body });
  await report(given, response, [`node ${textOf(response.leaderId)} leads`]);
}
