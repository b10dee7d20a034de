/** Tests that `broker.client` works when the host program has replaced `fetch` or set a proxy, and that proxied requests cause a warning. */
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer, get } from "node:http";
import type { AddressInfo } from "node:net";
import { promisify } from "node:util";
import { startBroker } from "jangada/server";
import { expect, it, onTestFinished } from "vitest";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { autoClose } from "../../support/cleanup.ts";

const USE = `
  const { client } = broker;
  const messages = await client.subscribe("a");
  await client.publish("a", "olá");
  const responder = client.respond("ask", (request) => request.text() + "!");
  await responder.ready;
  const reply = await client.request("ask", "x");
  await client.users.set("ana", { password: "a long password", groups: ["@admins"] });
  const { url } = await client.createTicket("a");
  const [live, kept] = await Promise.all([messages.next(), client.subscribe({ ticket: url }, { last: 1 }).next()]);
  const refusal = await client.publish("a/#", "x").catch(({ code }) => code);
  console.log(live.value.text(), kept.value.text(), reply.text(), refusal);
  await broker.close();
`;
const USED = { stdout: "olá olá x! invalid_topic\n", stderr: "" };

function host(code: string, env = {}) {
  const program = `import { startBroker } from "jangada/server"; ${code}`;
  const options = { cwd: repositoryRoot(), env: { ...process.env, ...env }, timeout: 50_000 };
  return promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program], options);
}

it("broker.client ignores the HTTP proxy variables", async () => {
  let connections = 0;
  const proxy = createServer().on("connection", (socket) => {
    connections += 1;
    socket.destroy();
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void proxy.close());
  const address = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const env = {
    NODE_USE_ENV_PROXY: "1",
    HTTP_PROXY: address,
    http_proxy: address,
    NO_PROXY: "localhost",
    no_proxy: "localhost",
  };
  expect((await host(`const broker = await startBroker(); ${USE}`, env)).stdout).toBe(USED.stdout);
  expect(connections).toBe(0);
});

it("broker.client works when happy-dom has replaced the globals", async () => {
  const code = `
    const window = new (await import("happy-dom")).Window({ url: "http://localhost:3000/" });
    for (const name of ["fetch", "Request", "Response", "Headers", "AbortController", "AbortSignal", "URL", "Blob", "location", "document", "navigator"])
      Object.defineProperty(globalThis, name, { value: name === "fetch" ? window.fetch.bind(window) : window[name], configurable: true });
    const broker = await startBroker(); ${USE}`;
  expect(await host(code)).toEqual(USED);
});

it("broker.client reaches a port that fetch blocks", async () => {
  // The Fetch standard blocks these ports (section 2.9). Try several, because one may be in use.
  const code = `let broker; for (const httpPort of [10080, 6566, 6697, 4190]) broker ??= await startBroker({ httpPort }).catch(() => {});`;
  expect(await host(code + USE)).toEqual(USED);
});

const BROWSER = { "user-agent": "Mozilla/5.0", "sec-fetch-mode": "cors" };

it("a host without a logger gets one warning about a proxy in front of the broker", async () => {
  const { stderr } = await host(`
    const broker = await startBroker({ httpPort: 0 });
    const headers = { ...${JSON.stringify(BROWSER)}, "sec-fetch-site": "same-origin", referer: "http://localhost:3000/" };
    for (let n = 0; n < 3; n++) await (await fetch(broker.url + "/topics", { headers })).text();
    await broker.close();`);
  expect(stderr.match(/JangadaWarning: a proxy seems.*jangada\/streams/g)).toHaveLength(1);
});

it("a node without authentication reports proxied requests in its overview, but not direct ones", async () => {
  const broker = await autoClose(startBroker({ allowAnonymous: true }));
  const causesAfter = async (headers: Record<string, string>) => {
    const [response] = await once(get(`${broker.url}/topics`, { headers, agent: false }), "response");
    await response.toArray();
    const authorization = `Basic ${btoa("ana:a long password")}`;
    const { problems } = (await (
      await fetch(`${broker.url}/overview`, { headers: { authorization } })
    ).json()) as {
      problems: { kind: string; cause: string }[];
    };
    return problems.filter(({ kind }) => kind === "open_behind_proxy").map(({ cause }) => cause);
  };
  const ofDashboard = { ...BROWSER, "sec-fetch-site": "same-origin", referer: `${broker.url}/` };
  const ofOtherPage = { ...BROWSER, "sec-fetch-site": "same-site", referer: "http://127.0.0.1:3000/" };
  for (const headers of [{}, { "user-agent": "Mozilla/4.0" }, ofDashboard, ofOtherPage])
    expect(await causesAfter(headers)).toEqual([]);
  const proxied: [Record<string, string>, RegExp][] = [
    [{ "x-forwarded-for": "192.0.2.1" }, /forwarding header/],
    [{ ...ofDashboard, referer: "https://example.org/" }, /another address/],
    [BROWSER, /in the name of a browser/],
    [{ "user-agent": "Mozilla/5.0", host: "localhost:3000" }, /another address/],
  ];
  for (const [headers, sign] of proxied)
    await expect.poll(() => causesAfter(headers)).toEqual([expect.stringMatching(sign)]);
  await broker.client.users.set("ana", { password: "a long password", groups: ["@admins"] });
  await expect.poll(() => causesAfter({ via: "1.1 proxy" })).toEqual([]);
});
