/**
 * Checks a running node for `jangada doctor`, using read-only HTTP requests. The node decides what is a
 * problem (`GET /overview`). This module judges only its settings, and adds a few figures for information.
 */

import { historyText } from "../../../clients/history-text.ts";
import { JangadaError } from "../../../clients/js/src/base/errors.ts";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { escaped } from "../../../common/format.ts";
import { isLoopback } from "../../config/hosts.ts";
import { call } from "../remote/api.ts";
import { clusterOf, isOpen, metricsOf, nodeFacts } from "../remote/node-facts.ts";
import { dailyWriteFindings } from "./daily-writes.ts";
import { bad, type Finding, good, warning } from "./examinations.ts";
import { figureFindings } from "./node-figures.ts";

type Problem = Wire.Overview["problems"][number];

/** The critical problems with which the line about the leader and the voters cannot be `ok`. */
const QUORUM_KINDS: ReadonlySet<string> = new Set(["no_leader", "quorum_at_risk", "member_down"]);

/**
 * Checks the health of the node at `base`. A node that is unreachable, is still starting or refuses a request
 * is reported as a bad finding. `host` is the address that the node listens on, if known.
 */
export async function examineNode(
  base: URL,
  host = base.hostname.replace(/^\[|\]$/g, ""),
): Promise<readonly Finding[]> {
  try {
    const cluster = await clusterOf(base, true);
    const facts = await nodeFacts(base);
    const metrics = await metricsOf(base);
    const query = { since: Date.now() };
    const overview = await call<Wire.Overview>(
      base,
      "GET overview",
      { problems: "array", tolerance: "object" },
      { query },
    );
    const { problems } = overview;
    const version = facts.version === undefined ? "" : `, version ${facts.version}`;
    // Only edge nodes, which serve clients without taking part in Raft, export this metric. They need
    // different handling below: they have no disk to check, and their cluster status carries a Raft member's
    // node id instead of their own.
    const isEdge = metrics.sums.has("jangada_edge_has_member");
    const name = isEdge ? facts.nodeId : cluster.nodeId;
    const writer = { durability: facts.durability, isAlone: cluster.members.length === 1 };
    const ownKinds = problems.filter(({ node }) => node === name).map(({ kind }) => kind);
    return [
      good(`${isEdge ? "edge" : "node"} ${name} runs at ${base.origin}${version}`),
      quorumFinding(cluster, overview),
      accessFinding(await isOpen(base), host),
      ...(await historyFindings(base)),
      ...figureFindings(metrics, ownKinds),
      ...(isEdge ? [] : [...dailyWriteFindings(writer, metrics, Date.now()), ...durabilityFindings(facts)]),
      ...(problems.length === 0 ? [good("the node reports no problem")] : problems.map(problemFinding)),
    ];
  } catch (failure) {
    if (!(failure instanceof JangadaError)) throw failure;
    return [
      bad(`${failure.code}: ${failure.message}`),
      bad("the cluster's health is unknown, because its problems could not be read"),
    ];
  }
}

/** An edge reports the history of its member. A node that cannot say has a problem that another line names. */
async function historyFindings(base: URL): Promise<readonly Finding[]> {
  const query = { consistency: "local" };
  try {
    const { history } = await call<Wire.RetentionRules>(base, "GET retention", { rules: "array" }, { query });
    return history === undefined ? [] : [good(historyText(history))];
  } catch (failure) {
    if (!(failure instanceof JangadaError)) throw failure;
    return [];
  }
}

function problemFinding({ kind, severity, cause, topics, remedy }: Problem): Finding {
  const names = topics.length === 0 ? "" : ` Topics: ${topics.join(", ")}.`;
  const text = escaped(`${kind}: ${cause}${names} ${remedy}`);
  return severity === "critical" ? bad(text) : warning(text);
}

function quorumFinding({ leaderId }: Wire.Cluster, { problems, tolerance }: Wire.Overview): Finding {
  const text = `${leaderId === "" ? "no leader is known" : `node ${leaderId} leads`}. ${escaped(tolerance.summary)}`;
  if (problems.some(({ kind, severity }) => severity === "critical" && QUORUM_KINDS.has(kind)))
    return bad(text);
  return leaderId === "" ? warning(text) : good(text);
}

function accessFinding(open: boolean, host: string): Finding {
  if (!open) return good("the node is closed: clients may do only what is granted");
  const text = "the node is open, so every client that reaches it may do everything";
  return isLoopback(host) ? good(text) : warning(`${text}: jangada user add admin closes it`);
}

function durabilityFindings({ durability }: Partial<Wire.Node>): readonly Finding[] {
  return durability === "os" ? [warning("--durability os: a power cut loses acknowledged messages")] : [];
}
