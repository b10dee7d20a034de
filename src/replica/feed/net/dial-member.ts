/**
 * Opens an edge server's connection to a Raft member, and authenticates both sides. proof.ts describes the
 * handshake.
 */
import { once } from "node:events";
import { request as httpRequest, type IncomingMessage } from "node:http";
import { request as httpsRequest } from "node:https";
import type { Socket } from "node:net";
import { text } from "node:stream/consumers";
import { dialTls } from "../../../../cluster/transport/peer-tls.ts";
import { asError } from "../../../../common/errors.ts";
import { FatalError } from "../../../base/errors.ts";
import { systemClock } from "../../../base/runtime/clock.ts";
import type { ClusterSecret } from "../../../config/secret-file.ts";
import {
  DIRECT_HEADER,
  EDGE_PATH,
  EDGE_PROTOCOL,
  GREETING_MS,
  isAcceptedProof,
  PURPOSE_HEADER,
  type Purpose,
  proofOf,
  readProof,
  SECRET_HEADER,
} from "./proof.ts";

const OTHER_SECRET =
  "the member has another cluster secret: give this edge the members' --cluster-secret-file";
const NO_EDGES =
  "the server at this address does not accept edges: name the HTTP port of a member that runs this release, and let a proxy in between pass on the Upgrade header";
const REMEDIES: Readonly<Record<string, string>> = {
  ECONNREFUSED:
    "nothing listens there: start the member, or correct --edge-of; a member with a certificate is reached by https:// at its --https-port",
  ENOTFOUND: "the name is not known: correct --edge-of",
  EAI_AGAIN: "no name server responds for the name",
  EPROTO: "the port does not speak TLS: write http://, or name the member's --https-port",
  ABORT_ERR: "there was no response in time: check that the member runs, and that no firewall is in between",
};

/** How many timeouts an edge waits at most for a member that is known to run, but is slow to accept a connection. */
const TIMEOUTS_MAX = 5;

/**
 * Connects to the member at `url`, and resolves with a paused socket. Rejects with an error that states the
 * cause and the remedy, or with `FatalError` `edge_refused` if the two sides do not have the same cluster
 * secret. The timeout is extended while `isAlive` returns true, because a busy member needs seconds for a burst of
 * TLS handshakes.
 */
export async function dialMember(
  url: string,
  purpose: Purpose,
  secret: ClusterSecret | null,
  timeoutMs = GREETING_MS,
  isAlive = (): boolean => false,
): Promise<Socket> {
  const controller = new AbortController();
  const { signal } = controller;
  let timeouts = 0;
  const cancelTimer = systemClock.every(timeoutMs, () => {
    timeouts += 1;
    if (timeouts === TIMEOUTS_MAX || !isAlive()) controller.abort();
  });
  let socket: Socket | undefined;
  const giveUp = (): void => void socket?.destroy();
  signal.addEventListener("abort", giveUp);
  try {
    socket = await upgraded(url, purpose, secret, signal);
    return secret === null ? socket : await proved(socket, purpose, secret, signal);
  } catch (error) {
    giveUp();
    if (error instanceof FatalError) throw error;
    const { code = "", message }: NodeJS.ErrnoException = asError(error);
    throw new Error(REMEDIES[signal.aborted ? "ABORT_ERR" : code] ?? (message || code), { cause: error });
  } finally {
    cancelTimer();
    signal.removeEventListener("abort", giveUp);
  }
}

function upgraded(
  url: string,
  purpose: Purpose,
  secret: ClusterSecret | null,
  signal: AbortSignal,
): Promise<Socket> {
  const target = new URL(EDGE_PATH, url.endsWith("/") ? url : `${url}/`);
  const headers = {
    connection: "Upgrade",
    upgrade: EDGE_PROTOCOL,
    [DIRECT_HEADER]: EDGE_PROTOCOL,
    [PURPOSE_HEADER]: purpose,
    [SECRET_HEADER]: secret === null ? "no" : "yes",
  };
  return new Promise((resolve, reject) => {
    // Skip certificate verification if there is a cluster secret. The secret is the stronger proof, and a
    // certificate often covers only the host name that clients use.
    const options = { headers, agent: false, rejectUnauthorized: secret === null };
    const request = (target.protocol === "https:" ? httpsRequest : httpRequest)(target, options);
    const giveUp = (): void => void request.destroy(new Error("too late"));
    signal.addEventListener("abort", giveUp);
    request.on("error", reject).on("response", (response) => upgradeErrorOf(response).then(reject, reject));
    // The "upgrade" event also passes any bytes that followed the response headers. There are none, because
    // the Raft member waits for the edge server to speak first.
    request.on("upgrade", (_response, socket) => {
      signal.removeEventListener("abort", giveUp);
      resolve(socket.setNoDelay(true).on("error", () => undefined));
    });
    request.end();
  });
}

async function upgradeErrorOf(response: IncomingMessage): Promise<Error> {
  if (!response.headers["content-type"]?.includes("problem+json")) {
    response.destroy();
    return new Error(`status ${response.statusCode}; ${NO_EDGES}`);
  }
  const { code, detail } = JSON.parse(await text(response));
  if (code === "forbidden") return new FatalError("edge_refused", String(detail));
  return new Error(code === "not_found" ? NO_EDGES : String(detail));
}

async function proved(
  plain: Socket,
  purpose: Purpose,
  secret: ClusterSecret,
  signal: AbortSignal,
): Promise<Socket> {
  const socket = dialTls(plain).on("error", () => undefined);
  await once(socket, "secureConnect", { signal });
  socket.write(proofOf("edge", purpose, secret.own, socket));
  if (isAcceptedProof(await readProof(socket), "member", purpose, secret, socket)) return socket;
  throw new FatalError("edge_refused", OTHER_SECRET);
}
