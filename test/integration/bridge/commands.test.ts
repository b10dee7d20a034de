/** Tests how a bridge is shown by `jangada consumer`, the cluster overview and the metrics. */
import { X509Certificate } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, expect, it } from "vitest";
import { shapes } from "../../../src/services/overview/base/report.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";
import { run } from "../cli/in-process.ts";
import { emptyFolder } from "../cli/pseudo-terminal.ts";
import { Api } from "../consumers/api.ts";
import { certify, root } from "../tls/certificates.ts";
import { startTlsNode } from "../tls/support.ts";
import { PlayedBroker } from "./brokers.ts";
import { connectBridge, failureOf } from "./support.ts";

let api: Api;
beforeEach(async () => {
  const node = await startTestNode();
  api = new Api(node.url);
  return () => node.close();
});

async function consumer(...args: string[]): Promise<{ code: number | null; out: string; notes: string }> {
  const { code, stdout, stderr } = await run(["consumer", ...args], { env: { JANGADA_URL: api.url } });
  return { code, out: String(stdout), notes: stderr };
}

function fileWith(content: string | Buffer): string {
  const path = join(emptyFolder(), "file");
  writeFileSync(path, content);
  return path;
}

const wantsSesame = () =>
  PlayedBroker.start({
    connack: ({ password }) => ({ reasonCode: String(password) === "sesame" ? 0 : 0x86 }),
  });

it("consumer add and set report whether the bridge connected, and if not, why", async () => {
  const { url } = await wantsSesame();
  const wrong = ["--remote-user", "ann", "--remote-password-file", fileWith("barley\n")];
  expect(await consumer("add", "up", "a/#", "--to", url, ...wrong)).toEqual({
    code: 0,
    out: "added up\n",
    notes: expect.stringMatching(/up is not connected: .*ann.*--remote-password-file.*\n.*keeps trying/),
  });
  const right = await consumer("set", "up", "--remote-password-file", fileWith("sesame\r\n"));
  expect(right).toEqual({ code: 0, out: "changed up\nconnected over MQTT 5.0\n", notes: "" });
  expect((await consumer("ls")).out).toBe(
    `up\tactive\tlag 0\topen 0\tdead 0\ta/#\tbridged to ${url}\tconnected\treceived 0\n`,
  );
  // The old connection is still up when the node confirms the change, so the command must wait for the new connection's result.
  const again = await consumer("set", "up", ...wrong, "--json");
  expect(JSON.parse(again.out)).toMatchObject({ state: "down", link: { connected: false } });
  await consumer("pause", "up");
  expect((await consumer("set", "up", "--prefix", "b/")).notes).toContain("jangada consumer resume up");
});

it("consumer set warns when the remote broker refuses one of the bridge's subscriptions", async () => {
  const { url } = await PlayedBroker.start({ grant: () => 0x87 });
  await api.add("deaf", { to: url, in: ["secret/#"] });
  await api.shows("deaf", { link: { connected: true }, lastError: { at: expect.any(Number) } });
  expect(await consumer("set", "deaf", "--max-open", "5")).toMatchObject({
    out: expect.stringContaining("connected"),
    notes: expect.stringMatching(/warning: .*refused the filters \["secret\/#"\]/),
  });
});

it("each bridge flag sets its field, and --unset resets it", async () => {
  const { url } = await PlayedBroker.start();
  const second = (await PlayedBroker.start()).url;
  const flags = `--to ${url} --to ${second} --in l/a --in l/b --local-prefix l/ --prefix r/ --client-id me --protocol 3.1.1 --keep-alive 2m`;
  const maps = ["# both 1 x/ y/", '"" in "my clock" time', 'z/# out "" w/', "v"].flatMap((map) => [
    "--map",
    map,
  ]);
  expect((await consumer("add", "all", ...flags.split(" "), ...maps)).out).toContain("MQTT 3.1.1");
  expect(await api.show("all")).toMatchObject({
    to: url,
    fallbacks: [second],
    in: ["l/a", "l/b"],
    localPrefix: "l/",
    prefix: "r/",
    clientId: "me",
    keepAliveSeconds: 120,
    mappings: [
      { pattern: "#", direction: "both", localPrefix: "x/", prefix: "y/" },
      { pattern: "", direction: "in", localPrefix: "my clock", prefix: "time" },
      { pattern: "z/#", direction: "out", localPrefix: "", prefix: "w/" },
      { pattern: "v", direction: "out" },
    ],
  });
  await consumer("set", "all", "--to", second, "--unset", "map", "--unset", "protocol");
  expect(await api.show("all")).toMatchObject({
    to: second,
    fallbacks: [],
    mappings: [],
    filters: [],
    protocol: "auto",
  });
});

it("certificates are read as PEM or DER, and shown by subject name", async () => {
  const other = await autoClose(startTlsNode());
  const { cert, key } = await certify("CN=site-7", { by: root });
  const files = [
    "--remote-ca",
    fileWith(new X509Certificate(root.cert).raw),
    "--remote-cert",
    fileWith(key + cert),
  ];
  const added = await consumer(
    "add",
    "tls",
    "a",
    "--to",
    `mqtts://${other.mqtts}`,
    ...files,
    "--no-verify-hostname",
    "--alpn",
    "mqtt",
  );
  expect(added.out).toContain("connected");
  const { out } = await consumer("show", "tls");
  expect(out).toMatch(
    /\nca: CN=root, valid until 2.*\ncert: CN=site-7, .*\nkey: \*\*\*\nverifyHostname: false\nalpn: mqtt\n/,
  );
  expect(out).not.toMatch(/BEGIN|backoff/);
});

it("an invalid bridge flag exits 2 with an error that names the flag and hides the password", async () => {
  const { url } = await PlayedBroker.start();
  const mistakes: [string[], RegExp][] = [
    [["--map", "a/# both x/"], /--map: .*both prefixes or none/],
    [["--remote-password", "sesame"], /--remote-password-file/],
    [["--remote-password-file", "sesame"], /--remote-password-file: .*cannot be read/],
    [["--remote-ca", join(emptyFolder(), "none")], /--remote-ca .*no such file/],
    [["--remote-key", fileWith(root.cert)], /no readable private key.*--remote-key/],
    [["--to", "127.0.0.1:1883"], /--to: .*mqtt:\/\//],
  ];
  for (const [flags, words] of mistakes) {
    const { code, notes } = await consumer("add", "wrong", "a", "--to", url, ...flags);
    expect([code, notes]).toEqual([2, expect.stringMatching(words)]);
    expect(notes).not.toContain("sesame");
  }
});

it("the overview and the metrics show a bridge's connection state and its message counts in both directions", async () => {
  const other = await PlayedBroker.start();
  await connectBridge(api, "good", { to: other.url, in: ["down/#"] });
  await failureOf(api, "bad", { to: (await wantsSesame()).url });
  await api.add("workers");
  await api.publish("good/a", "1");
  other.publish(1, "down/a", "1");
  other.publish(2, "down/a", "2");
  other.publish(3, `down/${"long".repeat(300)}`, "3");
  await api.shows("good", { done: 1, received: 2, refused: 1 });
  const lines = (await api.text("/metrics")).split("\n");
  expect(lines).toEqual(
    expect.arrayContaining([
      'jangada_bridge_connected{consumer="good"} 1',
      'jangada_bridge_connected{consumer="bad"} 0',
      'jangada_consumer_down{consumer="bad"} 1',
      'jangada_bridge_sent_total{consumer="good"} 1',
      'jangada_bridge_received_total{consumer="good"} 2',
      'jangada_bridge_refused_total{consumer="good"} 1',
    ]),
  );
  expect(lines.filter((line) => /^jangada_bridge.*workers/.test(line))).toEqual([]);
  const problems = async () =>
    shapes.overview.parse(await api.do("GET /overview")).problems.filter(({ subject }) => subject === "bad");
  expect(await problems()).toMatchObject([
    {
      kind: "bridge_down",
      cause: expect.stringMatching(/^Bridge bad .*--remote-user/),
      remedy: expect.stringContaining("`jangada consumer set bad`"),
    },
  ]);
  await api.do("PATCH /consumers/bad", { paused: true });
  expect(await problems()).toMatchObject([
    { kind: "consumer_paused", remedy: expect.stringContaining("other broker") },
  ]);
});
