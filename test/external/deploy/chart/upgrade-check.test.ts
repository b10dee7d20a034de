/** Runs the chart's upgrade check against a mock API server, with mock members and with real ones. */
import { execFile } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { createServer as createHttpServer, type Server } from "node:http";
import { createServer as createHttpsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { describe, expect, it, onTestFinished } from "vitest";
import { Cluster } from "../../../../load/lib/cluster.ts";
import { sourceFile } from "../../../../load/lib/paths.ts";
import { TcpProxy } from "../../../../load/lib/tcp-proxy.ts";
import { LoopbackTestbed, type Place } from "../../../../load/lib/testbed.ts";
import { testDirectory } from "../../../support/cleanup.ts";
import { readText } from "../../../tidy/source.ts";
import { certify } from "../../recipes/certificate.ts";

const SECRET = "0123456789abcdef".repeat(4);
const POLL = { timeout: 90_000, interval: 500 };
const ALLOWED = "allowed";

interface Pod {
  readonly port: number;
  readonly isReady?: boolean;
  readonly isOutdated?: boolean;
}

interface Options {
  readonly isRolling?: boolean;
  readonly apiHost?: string;
  readonly certifiedHost?: string;
  /** JavaScript that runs before the check. */
  readonly preamble?: string;
}

async function listen(server: Server, host = "127.0.0.1"): Promise<number> {
  await once(server.listen(0, host), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return (server.address() as AddressInfo).port;
}

function podObject({ port, isReady = true, isOutdated = true }: Pod, ordinal: number): object {
  return {
    metadata: { name: `jangada-${ordinal}`, annotations: { "checksum/spec": isOutdated ? "old" : "new" } },
    spec: {
      containers: [{ name: "jangada", image: "jangada", ports: [{ name: "http", containerPort: port }] }],
      volumes: [],
    },
    status: { podIP: "127.0.0.1", conditions: [{ type: "Ready", status: isReady ? "True" : "False" }] },
  };
}

/** Resolves with `ALLOWED`, or with the reason for the refusal. */
async function check(pods: readonly Pod[], options: Options = {}): Promise<string> {
  const { isRolling = true, apiHost = "127.0.0.1", certifiedHost = apiHost, preamble = "" } = options;
  const folder = testDirectory("check");
  const { certificate, key } = certify(folder, certifiedHost);
  copyFileSync(certificate, join(folder, "ca.crt"));
  writeFileSync(join(folder, "token"), "token");
  writeFileSync(join(folder, "secret"), SECRET);
  const api = createHttpsServer(
    { cert: readFileSync(certificate), key: readFileSync(key) },
    ({ url }, response) => {
      const body = url?.includes("/pods")
        ? { items: pods.map(podObject) }
        : { spec: { replicas: pods.length } };
      response.end(JSON.stringify(body));
    },
  );
  const target = { name: "jangada", members: pods.length, image: "jangada", checksum: "new", isRolling };
  const env = {
    TARGET: JSON.stringify(target),
    KUBERNETES_SERVICE_HOST: apiHost,
    KUBERNETES_SERVICE_PORT: String(await listen(api, apiHost)),
  };
  const script = readText("packaging/chart/scripts/upgrade-check.mjs")
    .replace(/ACCOUNT = .*/, `ACCOUNT = ${JSON.stringify(folder)};`)
    .replace(/SECRET_FILE = .*/, `SECRET_FILE = ${JSON.stringify(join(folder, "secret"))};`)
    .replace(/PAUSE_MS = .*/, "PAUSE_MS = 0;");
  return new Promise((resolve) => {
    execFile(
      process.execPath,
      ["--input-type=module", "--eval", preamble + script],
      { env },
      (error, _out, stderr) => resolve(error === null ? ALLOWED : stderr),
    );
  });
}

/** Starts a mock member that reports how many failures the cluster tolerates. */
function mockMember(failures: number): Promise<number> {
  const tolerance = { failures, needed: [], summary: "The summary." };
  return listen(createHttpServer((_request, response) => response.end(JSON.stringify({ tolerance }))));
}

describe("a rolling restart", () => {
  const NOT_TOLERATED = "restarting the members in turn would cost the quorum. The summary.";
  const POD_0_DOWN = "because these pods are not ready: jangada-0. Try again when they are.";

  // Each letter is a pod: ready and outdated (o), ready and updated (u), or down and outdated (d).
  it.each([
    ["three healthy members", "ooo", 1, ALLOWED],
    ["three ready members that tolerate no failure", "ooo", 0, NOT_TOLERATED],
    ["the last of three members that tolerate no failure", "ouu", 0, NOT_TOLERATED],
    ["no pod", "uuu", 0, ALLOWED],
    ["one member", "o", 0, ALLOWED],
    ["two members", "oo", 0, ALLOWED],
    ["three members, starting with the broken one", "ood", 0, ALLOWED],
    ["three members, whose broken one comes last", "doo", 0, `${POD_0_DOWN} The summary.`],
    ["three members that have not yet noticed a stopping pod", "doo", 1, POD_0_DOWN],
    ["five members, of which one is down", "doooo", 1, ALLOWED],
    ["five members, with one down and another fault", "doooo", 0, NOT_TOLERATED],
  ])(
    "of %s (pod states %s, %s failures tolerated) gets the upgrade check's verdict: %s",
    async (_title, states, failures, expected) => {
      const port = await mockMember(failures);
      const pods = [...states].map((state) => ({ port, isReady: state !== "d", isOutdated: state !== "u" }));
      expect(await check(pods)).toContain(expected);
    },
  );

  it("is not checked when pauseUpdates is set, because no pod restarts", async () => {
    const pod = { port: await mockMember(0) };
    expect(await check([{ ...pod, isReady: false }, pod, pod], { isRolling: false })).toBe(ALLOWED);
  });
});

describe("an API server with an IPv6 address", () => {
  /** This script imitates a bug of Node 26.5, whose TLS certificate check does not recognise an IPv6 address. */
  const preamble = `{
    const { default: tls } = await import("node:tls");
    const check = tls.checkServerIdentity;
    tls.checkServerIdentity = (host, certificate) => check(host.includes(":") ? "" : host, certificate);
  }`;

  it("is accepted by the upgrade check, even on a Node.js version that cannot verify IPv6 certificates", async () => {
    expect(await check([{ port: await mockMember(0) }], { apiHost: "::1", preamble })).toBe(ALLOWED);
  });

  it("is refused if its certificate names another address", async () => {
    const options = { apiHost: "::1", certifiedHost: "::2" };
    expect(await check([{ port: await mockMember(0) }], options)).toContain("does not match certificate");
  });
});

/** Puts a proxy in front of each member's peer port. It pauses the traffic between the members in `separated`. */
class SeparableTestbed extends LoopbackTestbed {
  separated: readonly number[] = [];
  readonly proxies: TcpProxy[] = [];

  override async place(id: number): Promise<Place> {
    const place = await super.place(id);
    const proxy = await TcpProxy.start(({ remoteAddress = "" }) => {
      const ends = [id, Number(remoteAddress.split(".")[3])];
      return { to: place.peer, isPaused: () => ends.every((end) => this.separated.includes(end)) };
    });
    this.proxies.push(proxy);
    // Each member connects from an address of its own, by which the proxies recognise it.
    const dialFrom = `${pathToFileURL(sourceFile("load/lib/dial-from.ts"))}?host=127.1.0.${id}`;
    return { ...place, advertised: proxy.address, launcher: ["env", `NODE_OPTIONS=--import=${dialFrom}`] };
  }
}

it("the upgrade check refuses a restart of real members while the two followers cannot reach each other", async () => {
  const folder = testDirectory("members");
  const secretFile = join(folder, "secret");
  writeFileSync(secretFile, SECRET, { mode: 0o600 });
  const testbed = new SeparableTestbed(folder);
  const cluster = await Cluster.start({ size: 3, testbed, flags: ["--cluster-secret-file", secretFile] });
  onTestFinished(async () => {
    await cluster.close();
    for (const proxy of testbed.proxies) proxy.close();
  });
  const pods = cluster.nodes.map(({ http }) => ({ port: http.port }));
  await expect.poll(() => check(pods), POLL).toBe(ALLOWED);

  const leader = await cluster.leader();
  testbed.separated = cluster.nodes.filter((node) => node !== leader).map(({ id }) => id);
  await expect.poll(() => check(pods), POLL).toMatch(`Writes stop if node ${leader.id} fails.`);

  testbed.separated = [];
  for (const proxy of testbed.proxies) proxy.resume();
  await expect.poll(() => check(pods), POLL).toBe(ALLOWED);
});
