/** Joins a cluster by sending an HTTP request to one of its members, and retries until a member responds. */
import { setTimeout as wait } from "node:timers/promises";
import * as z from "zod";
import { asError } from "../../common/errors.ts";
import { FatalError } from "../base/errors.ts";
import { sendRequest, textOf } from "../base/runtime/http-request.ts";
import type { Logger } from "../base/runtime/logger.ts";
import { type JoinTicket, type NewMember, retentionSettingsShape } from "../replica/cluster-control.ts";
import { JOIN_PROOF_HEADER, joinProof } from "../services/security/join-proof.ts";

const ticketShape = z.object({
  clusterId: z.string(),
  members: z.array(z.object({ id: z.string(), peer: z.string(), role: z.string() })),
  retention: retentionSettingsShape.optional(),
});
const problemShape = z.object({ code: z.string(), detail: z.string().default("") });

const RETRY_MS = 500;
const ATTEMPT_MS = 15_000;
/**
 * How long a node keeps trying to join. Members that are starting, holding an election or briefly unreachable
 * recover within this time. A longer silence indicates a misconfiguration.
 */
const JOIN_TIMEOUT_MS = 120_000;

/**
 * Asks the cluster at `url` to add this node as `member`, proving that it knows the cluster `secret`.
 * Resolves with the cluster's id and member list. Rejects with `FatalError` `join_refused` if the cluster
 * rejects the node (for example because its id was used before), or `join_failed` if the cluster stays
 * unreachable or busy for two minutes. `signal` cancels the attempts.
 */
export async function joinCluster(
  url: string,
  member: NewMember,
  logger: Logger,
  secret: Uint8Array | null = null,
  signal: AbortSignal = new AbortController().signal,
): Promise<JoinTicket> {
  const target = new URL("cluster/members", url.endsWith("/") ? url : `${url}/`);
  const deadlineMs = performance.now() + JOIN_TIMEOUT_MS;
  const since = new Date().toISOString();
  for (let attempt = 1; ; attempt += 1) {
    const outcome = await ask(target, member, secret, signal);
    signal.throwIfAborted();
    if ("clusterId" in outcome) return outcome;
    if (performance.now() > deadlineMs) {
      throw new FatalError("join_failed", `could not join at ${target.origin}: ${outcome.reason}`);
    }
    if (attempt % 10 === 1)
      logger.warn(
        { url, reason: outcome.reason },
        `cannot join yet: waiting since ${since} for the member at ${target.origin}; the node tries for ${JOIN_TIMEOUT_MS / 1_000} s in all`,
      );
    await wait(RETRY_MS, undefined, { signal });
  }
}

async function ask(
  target: URL,
  member: NewMember,
  secret: Uint8Array | null,
  signal: AbortSignal,
): Promise<JoinTicket | { readonly reason: string }> {
  const { id, peer, tag, wantsVote } = member;
  const asked = JSON.stringify({ id, peer, tag, learner: !wantsVote });
  const proof = secret === null ? {} : { [JOIN_PROOF_HEADER]: joinProof(secret, asked) };
  let status: number;
  let body: unknown;
  try {
    const response = await sendRequest(target, {
      method: "POST",
      headers: { "content-type": "application/json", ...proof },
      body: asked,
      signal: AbortSignal.any([signal, AbortSignal.timeout(ATTEMPT_MS)]),
      silenceMsMax: ATTEMPT_MS,
    });
    status = response.head.statusCode ?? 0;
    body = JSON.parse(await textOf(response.body));
  } catch (error) {
    const cause: NodeJS.ErrnoException = asError(error);
    // Fall back to the error code: if a host name has several addresses, the connection error has no message.
    return { reason: (cause.message || String(cause.code)) + tlsRemedy(cause) };
  }
  const ticket = ticketShape.safeParse(body);
  if (status < 300 && ticket.success) return ticket.data;
  const problem = problemShape.safeParse(body);
  const code = problem.success ? problem.data.code : `http_${status}`;
  const detail = problem.success ? problem.data.detail : "the response is not from a Jangada node";
  if (status >= 500) return { reason: `${code}: ${detail}` };
  // The cluster is busy with another membership change. Return instead of throwing, so that the join request
  // is retried.
  if (code === "change_pending") return { reason: detail };
  const reason = code === "login_required" || code === "login_failed" ? secretRemedy(secret) : detail;
  throw new FatalError("join_refused", `${target.origin} refuses node ${id}: ${code}: ${reason}`);
}

function tlsRemedy({ code = "" }: NodeJS.ErrnoException): string {
  if (code === "ERR_TLS_CERT_ALTNAME_INVALID")
    return "; give --join a name that is in the member's certificate";
  if (/SELF_SIGNED|UNABLE_TO_/.test(code))
    return "; for a private CA, start this node with NODE_EXTRA_CA_CERTS=ca.pem";
  return /^ERR_SSL_/.test(code) ? "; an https:// address needs the member's --https-port" : "";
}

function secretRemedy(secret: Uint8Array | null): string {
  return (
    `a cluster that requires authentication accepts only nodes that have its secret, and this node has ${secret === null ? "none" : "another"}: ` +
    "give it the members' --cluster-secret-file. If they have none, make one (openssl rand -hex 32) and restart all of them with it"
  );
}
