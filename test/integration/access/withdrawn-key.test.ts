/** Tests how a node treats JWTs after their issuer has removed the signing key from its published key set (JWKS). */
import { once } from "node:events";
import { Agent, type IncomingMessage, request } from "node:http";
import { expect, onTestFinished, test } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { EC, RSA, startProvider } from "../../unit/security/provider.ts";
import { Admin } from "../clients/closed-node.ts";
import { mqttAt, startTlsNode } from "../tls/support.ts";

test("removing a key from the JWKS disconnects only the clients whose tokens were signed with that key", async () => {
  const { node, close } = await startTlsNode();
  onTestFinished(close);
  const provider = await startProvider([RSA]);
  const admin = await Admin.close(`http://${node.http}`);
  const issuer = { audience: "broker", algorithms: ["RS256", "ES256"], jwksUrl: provider.jwksUrl };
  await admin.ask("PUT", "/access/issuers?name=idp", issuer);
  await admin.grant("@users", "news", ["read", "write"]);
  const ask = async (
    line: string,
    headers: Record<string, string>,
    agent?: Agent,
  ): Promise<IncomingMessage> => {
    const [method, path] = line.split(" ");
    const asked = request(`${admin.url}${path}`, { method, headers, agent: agent ?? false }).end();
    return (await once(asked, "response"))[0].resume();
  };

  const password = await RSA.sign();
  const bearer = { authorization: `Bearer ${password}` };
  const cookie = { cookie: String((await ask("POST /login", bearer)).headers["set-cookie"]) };
  const keptOpen = new Agent({ keepAlive: true, maxSockets: 1 });
  onTestFinished(() => keptOpen.destroy());
  expect((await ask("POST /topics/news/messages", bearer, keptOpen)).statusCode).toBe(201);
  const streams = [
    await ask("GET /topics/news/stream", bearer),
    await ask("GET /topics/news/stream", cookie),
  ];
  const will = { topic: "news", payload: Buffer.from("will"), qos: 1 as const, retain: true };
  const clients = [
    await mqttAt(`mqtt://${node.mqtt}`, { username: "any", password, will }),
    await mqttAt(`ws://${node.http}`, { username: "any", password }),
    await mqttAt(`mqtt://${node.mqtt}`, { username: "root", password: admin.account.password }),
  ];
  for (const client of clients) await client.subscribeAsync("news");
  expect(await admin.readersOf("news")).toEqual(["ana", "ana", "ana", "ana", "root"]);

  // The first token signed with the new key makes the node fetch the JWKS again.
  provider.answer = [EC];
  const newer = await mqttAt(`mqtt://${node.mqtt}`, {
    username: "any",
    password: await EC.sign({ sub: "bob" }),
  });
  await newer.subscribeAsync("news");
  await eventually(async () => expect(await admin.readersOf("news")).toEqual(["bob", "root"]));
  await eventually(() => expect(streams.map(({ closed }) => closed)).toEqual([true, true]));
  expect((await ask("POST /topics/news/messages", bearer, keptOpen)).statusCode).toBe(401);
  expect((await ask("POST /topics/news/messages", cookie)).statusCode).toBe(401);
  const root = { authorization: `Basic ${btoa(`root:${admin.account.password}`)}` };
  await eventually(async () =>
    expect(await admin.ask("GET", "/sessions")).toMatchObject({ sessions: [{}, {}] }),
  );
  expect((await ask("GET /topics/news/retained", root)).statusCode).toBe(404);
  const metrics = await (await fetch(`${admin.url}/metrics`, { headers: root })).text();
  expect(metrics).toContain('jangada_jwks_fetch_failures_total{issuer="idp"} 0');
});
