import { expect, it, onTestFinished } from "vitest";
import { Administrator } from "../../../load/lib/accounts.ts";
import { askOnce, HttpConnection } from "../../../load/lib/http-client.ts";
import type { Address } from "../../../load/lib/server.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";

it("one user's small patches succeed while another sends 400 concurrent patches to a large document", async () => {
  const node = await autoClose(startTestNode());
  const http = { host: "127.0.0.1", port: node.httpPort };
  const admin = await Administrator.first(http);
  const [greedy, ana] = [await admin.addUser("greedy"), await admin.addUser("ana")];
  const patch = async (login: Address["login"], json: object): Promise<number> => {
    const path = `/topic/retained?topic=${login?.name}/state`;
    return (await askOnce({ ...http, login }, "PATCH", path, JSON.stringify(json))).status;
  };
  for (const { name } of [greedy, ana]) await admin.grant(name, ["read", "write"], `${name}/#`);
  expect([await patch(greedy, { text: "x".repeat(60_000) }), await patch(ana, {})]).toEqual([200, 200]);

  const logins = Array.from({ length: 420 }, (_, nth) => (nth % 21 === 20 ? ana : greedy));
  // Open the connections first, so that the node reads all patches in one event loop turn.
  const connections = logins.map((login) => new HttpConnection({ ...http, login }));
  onTestFinished(() => {
    for (const connection of connections) connection.close();
  });
  await Promise.all(connections.map((connection) => connection.ask("GET", "/login")));
  const answers = connections.map((connection, n) =>
    connection.ask("PATCH", `/topic/retained?topic=${logins[n]?.name}/state`, JSON.stringify({ n })),
  );
  const statuses = (await Promise.all(answers)).map(({ status }) => status);
  expect(statuses.filter((_, nth) => logins[nth] === ana)).toEqual(Array(20).fill(200));
  expect(statuses.filter((status) => status !== 200 && status !== 503)).toEqual([]);
});
