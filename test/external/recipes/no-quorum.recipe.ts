/** Tests the proxies during a loss of quorum. Of the three nodes behind each, one is down, one is starting, and one is running. */
import { readFileSync } from "node:fs";
import { request as httpRequest } from "node:http";
import { request as httpsRequest } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { Child } from "../../../load/lib/children.ts";
import { Cluster } from "../../../load/lib/cluster.ts";
import { spawnServer } from "../../../load/lib/server.ts";
import { accepts, freePort, isReady, waitUntil } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { basicAuth, publishMessage, sendJson, urlOf } from "../../support/http-calls.ts";
import { readText } from "../../tidy/source.ts";
import { certify } from "./certificate.ts";
import { Front } from "./front.ts";
import { PROXIES } from "./proxies.ts";
import { uncontained } from "./recipe-text.ts";
import { Stage } from "./stage.ts";

const POLL = { timeout: 40_000, interval: 100 };
const ADMIN = { user: "admin", password: "a long enough password" };
const LOCAL_READS = [
  "/",
  "/login",
  "/overview",
  "/metrics",
  "/cluster?consistency=local",
  "/topics/a/messages",
];

const stage = new Stage();
const certificate = certify(stage.directory);
const TLS_FLAGS = [
  ...["--tls-cert", certificate.certificate, "--tls-key", certificate.key],
  ...["--mqtts-port", "0", "--proxy-protocol-from", "127.0.0.1"],
];
let cluster: Cluster;
let starting: Child;
const balancers = new Map<string, Front>();

/** Starts a node whose peers never appear, so that it never finishes starting. */
async function startWaitingNode(): Promise<{ http: number; https: number }> {
  const [http, https] = [await freePort(), await freePort()];
  const peers = `1=127.0.0.1:${await freePort()},2=127.0.0.1:${await freePort()}`;
  const flags = ["--initial-cluster", peers, "--https-port", String(https), ...TLS_FLAGS];
  starting = await spawnServer({ dataDir: join(stage.directory, "starting"), httpPort: http, flags });
  expect(await waitUntil(() => accepts(http), POLL.timeout)).toBe(true);
  return { http, https };
}

beforeAll(async () => {
  const flags = ["--allow-anonymous", "--https-port", "0", ...TLS_FLAGS];
  cluster = await Cluster.start({ size: 2, testbed: new LoopbackTestbed(stage.directory), flags });
  const [down, running] = [cluster.node(1), cluster.node(2)];
  await publishMessage(urlOf(running), "a", "hello");
  const addAdmin = () =>
    sendJson(urlOf(running), "POST /access/users", {
      name: ADMIN.user,
      password: ADMIN.password,
      groups: ["@admins"],
    });
  expect(await waitUntil(async () => (await addAdmin()).status === 201, POLL.timeout)).toBe(true);
  const waiting = await startWaitingNode();
  const mqtt = await freePort();
  const portsOf = (port: "http" | "https") =>
    [down[port]!.port, waiting[port], running[port]!.port].map((http) => ({ http, mqtt }));

  await stage.build("plain", portsOf("http"));
  for (const [scheme, file] of [
    ["http", "haproxy.cfg"],
    ["https", "haproxy-tls.cfg"],
  ] as const) {
    const edit = () => uncontained(readText(`docker/${file}`));
    const directory = join(stage.directory, scheme);
    balancers.set(scheme, await Front.start(PROXIES.haproxy, { nodes: portsOf(scheme), directory, edit }));
  }
  await down.kill();
  expect(await waitUntil(async () => !(await isReady(urlOf(running))), POLL.timeout)).toBe(true);
});
afterAll(async () => {
  await Promise.all([...balancers.values()].map((balancer) => balancer.stop()));
  await Promise.all([cluster?.close(), starting?.stop("SIGKILL")]);
  await stage.clear();
});

/** Sends a GET, or a POST if there is a body, on a new connection. The status is 0 if the connection fails. */
function send(url: string, headers: Record<string, string> = {}, body?: string) {
  const request = url.startsWith("https") ? httpsRequest : httpRequest;
  const method = body === undefined ? "GET" : "POST";
  const options = { method, headers, agent: false, ca: readFileSync(certificate.certificate) };
  return new Promise<{ status: number | undefined; cookie?: string | undefined; body?: string }>(
    (resolve) => {
      request(url, options, async (response) => {
        const cookie = response.headers["set-cookie"]?.[0]?.split(";")[0];
        resolve({ status: response.statusCode, cookie, body: await text(response).catch(String) });
      })
        .on("error", () => resolve({ status: 0 }))
        .end(body);
    },
  );
}

async function expectDashboardToWork(site: string): Promise<void> {
  const logIn = () => send(`${site}/login`, { "content-type": "application/json" }, JSON.stringify(ADMIN));
  // The health checks need a moment to notice the loss of quorum. Until then, a write may go to the dead node.
  const publish = () => send(`${site}/topics/a/messages`, basicAuth(ADMIN.user, ADMIN.password), "refused");
  await expect.poll(async () => (await publish()).body, POLL).toMatch(/no_leader|not_ready/);
  const statuses = async () => {
    const { status, cookie = "" } = await logIn();
    const reads = await Promise.all(LOCAL_READS.map((path) => send(`${site}${path}`, { cookie })));
    return [status, ...reads.map((read) => read.status)];
  };
  // Send several rounds of requests at once, so that a proxy which also uses the starting node would hit it and fail.
  const rounds = async () => new Set((await Promise.all([statuses(), statuses(), statuses()])).flat());
  await expect.poll(rounds, POLL).toEqual(new Set([200]));
}

const balancerUrl = (scheme: string) => `${scheme}://${balancers.get(scheme)?.address}`;

it.for(["http", "https"])(
  "the Compose load balancer for %s sends the dashboard, logins and local reads to the running node",
  (scheme) => expectDashboardToWork(balancerUrl(scheme)),
);

// Apache is left out, because its balancer cannot run two health checks on one node (see docs/operations/deploying.md).
it.for(["haproxy", "nginx", "caddy", "traefik"] as const)(
  "%s sends the dashboard, logins and local reads to the running node",
  (name, context) => expectDashboardToWork(`http://${stage.front(name, "plain", context).address}`),
);

it("when the running node dies too, the Compose load balancers show what the starting node waits for", async () => {
  await cluster.node(2).kill();
  for (const scheme of balancers.keys()) {
    await expect
      .poll(() => send(`${balancerUrl(scheme)}/overview`), POLL)
      .toMatchObject({ status: 503, body: expect.stringContaining("the node is starting: waiting") });
  }
});
