/** A reverse proxy with which a compatibility program delays, fails or loses single requests. */

import { once } from "node:events";
import { createServer, type IncomingMessage, request, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import type { Address } from "../../lib/server.ts";
import type { Stage } from "./stage.ts";

/**
 * What the proxy does with a request.
 * - `forward` passes it to the node, and the response to the client.
 * - `bad-gateway` responds with 502 without contacting the node.
 * - `reset` closes the connection without contacting the node.
 * - `lose-response` passes it to the node, and closes the connection once the node has responded.
 */
export type Action = "forward" | "bad-gateway" | "reset" | "lose-response";

export interface HttpProxy {
  readonly address: Address;
}

/**
 * Starts a proxy that calls `decide` for each write (POST), and forwards all other requests. A write that it
 * has received is forwarded even if the client has gone meanwhile, as one that is delayed in the network is.
 */
export async function startProxy(
  stage: Stage,
  to: Address,
  decide: () => Action | Promise<Action>,
): Promise<HttpProxy> {
  const serve = async (incoming: IncomingMessage, outgoing: ServerResponse): Promise<void> => {
    const { method, url: path, headers } = incoming;
    const body = await buffer(incoming);
    const action = method === "POST" ? await decide() : "forward";
    if (action === "bad-gateway") return void outgoing.writeHead(502).end("Bad Gateway");
    if (action === "reset") return void outgoing.destroy();
    const upstream = request({ ...to, method, path, headers }).on("error", () => outgoing.destroy());
    const [response] = (await once(upstream.end(body), "response")) as [IncomingMessage];
    const status = response.statusCode ?? 502;
    if (action === "forward") return void response.pipe(outgoing.writeHead(status, response.headers));
    response.destroy();
    outgoing.destroy();
  };
  const server = createServer(
    (incoming, outgoing) => void serve(incoming, outgoing).catch(() => outgoing.destroy()),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  stage.defer(() => server.close().closeAllConnections());
  return { address: { host: "127.0.0.1", port: (server.address() as AddressInfo).port } };
}
