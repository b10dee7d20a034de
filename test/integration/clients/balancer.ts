/** A load balancer in front of a real node. The test decides what happens to each write request. */
import { type SeenRequest, node as standIn } from "../cli/support.ts";

/** Handles one write request. Calling `pass` forwards it to the node, and returning undefined cuts the client's connection. */
export type Handling = (pass: () => Promise<Response>, request: SeenRequest) => Promise<Response | undefined>;

/** Starts the balancer, which is closed when the test ends. */
export function balancer(url: string, handle: Handling): ReturnType<typeof standIn> {
  return standIn(async (request, response) => {
    const { method, body } = request;
    const headers = Object.entries(request.headers)
      .filter(([name]) => /^(authorization|content-type|idempotency-key|if-|jangada-)/.test(name))
      .map(([name, value]): [string, string] => [name, String(value)]);
    const pass = () =>
      fetch(url + request.url, { method, headers, body: body.length > 0 ? new Uint8Array(body) : null });
    const answer = await (method === "GET" ? pass() : handle(pass, request)).catch(() => undefined);
    if (answer === undefined) response.destroy();
    else response.writeHead(answer.status).end(await answer.text());
  });
}

/** Drops the first response for each idempotency key, after the node has processed the request. */
export function losingFirstAnswers(): Handling {
  const keys = new Set<unknown>([undefined]);
  return async (pass, { headers }) => {
    const answer = await pass();
    if (keys.has(headers["idempotency-key"])) return answer;
    keys.add(headers["idempotency-key"]);
    return undefined;
  };
}
