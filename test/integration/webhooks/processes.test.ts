/** Tests webhooks with a node in a separate process, which is needed to make the node trust a private CA. */
import { writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { join } from "node:path";
import type { TLSSocket } from "node:tls";
import { expect, it, onTestFinished } from "vitest";
import { startServer } from "../../../load/lib/server.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { receiver } from "../../support/endpoints.ts";
import { eventually } from "../../support/eventually.ts";
import { ask } from "../http/access/closed-host.ts";
import { certify, root } from "../tls/certificates.ts";

it("a webhook trusts NODE_EXTRA_CA_CERTS, and checks the certificate's name and expiry", async () => {
  const folder = testDirectory("webhooks");
  writeFileSync(join(folder, "ca.pem"), root.cert);
  const launcher = ["env", `NODE_EXTRA_CA_CERTS=${join(folder, "ca.pem")}`];
  const node = await startServer({ dataDir: join(folder, "data"), launcher });
  onTestFinished(async () => void (await node.child.stop("SIGKILL")));
  const url = `http://${node.http.host}:${node.http.port}`;
  const secure = async (wish: Parameters<typeof certify>[1]) => {
    const pair = await certify("CN=endpoint", { by: root, ...wish });
    const server = createServer(pair);
    const names: unknown[] = [];
    server.on("secureConnection", (socket: TLSSocket) => names.push(socket.servername));
    return {
      names,
      ...(await receiver(undefined, { create: (listener) => server.on("request", listener) })),
    };
  };
  const named = await secure({ names: ["localhost"] });
  const numbered = await secure({ names: ["127.0.0.1"] });
  const old = await secure({ names: ["127.0.0.1"], days: [-9, -1] });
  const down = (cause: string) => ({ state: "down", lastError: { message: expect.stringContaining(cause) } });
  const cases = [
    [`localhost:${named.port}`, { done: 2 }],
    [`127.0.0.1:${numbered.port}`, { done: 2 }],
    [`localhost:${numbered.port}`, down("is for another name")],
    [`127.0.0.1:${old.port}`, down("has expired")],
  ] as const;
  for (const [at, [host]] of cases.entries())
    await ask(url, `PUT /consumers/c${at}`, {}, { filters: ["a"], to: `https://${host}` });
  for (const payload of ["1", "2"]) await ask(url, "POST /topic/messages?topic=a", {}, payload);
  await eventually(async () => {
    expect((await ask(url, "GET /consumers")).json.consumers).toMatchObject(cases.map(([, shown]) => shown));
  });
  expect([named.names, numbered.calls.length, old.calls]).toEqual([["localhost"], 2, []]);
});
