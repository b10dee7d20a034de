/** Tests `--tls-client-ca` and `--ca` with intermediate certificate authorities. */
import { createPrivateKey, createPublicKey } from "node:crypto";
import { once } from "node:events";
import { renameSync, writeFileSync } from "node:fs";
import { Agent } from "node:https";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { json, text } from "node:stream/consumers";
import { connect, type TLSSocket } from "node:tls";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { examineFiles } from "../../../src/cli/doctor/tls-examination.ts";
import { clientContext } from "../../../src/cli/tls/client-files.ts";
import { defaultConfig } from "../../../src/config/config.ts";
import { TlsService } from "../../../src/protocols/listen/tls-service.ts";
import { certificateOf } from "../../../src/services/security/client-certificate.ts";
import { loadCertificate } from "../../../src/services/security/served-certificate.ts";
import { eventually } from "../../support/eventually.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { Admin } from "../clients/closed-node.ts";
import { certify, DAY_MS, middle, type Pair, root } from "./certificates.ts";
import { ask, askJson, loggerInto, mqttAt, placeOf, startTlsNode } from "./support.ts";

const { node, mqtts, https, lines, folder, close } = await startTlsNode();
afterAll(close);
await Admin.close(`http://${node.http}`);

const authority = (name: string, by: Pair, wish = {}): Promise<Pair> =>
  certify(`CN=${name}`, { by, isCa: true, ...wish });
const pem = (...pairs: Pair[]): string => pairs.map(({ cert }) => cert).join("");
/** Creates a client certificate that the first CA of the chain issues. The client sends the whole chain. */
async function client(name: string, ...chain: [Pair, ...Pair[]]): Promise<Pair> {
  const leaf = await certify(`CN=${name}`, { by: chain[0] });
  return { cert: pem(leaf, ...chain), key: leaf.key };
}

const sibling = await authority("sibling", root);
const lower = await authority("lower", middle);
const otherRoot = await certify("CN=other root");
const otherKey = createPrivateKey(otherRoot.key);
const crossSigned = await authority("other root", root, {
  keys: { privateKey: otherKey, publicKey: createPublicKey(otherKey) },
});
const expired = await authority("expired", root, { days: [-9, -1] });
const early = await authority("early", root, { days: [1, 9] });
const forServers = await authority("for servers", root, { usage: "serverAuth" });
const bare = await certify("CN=bare", { by: middle });
const CLIENTS = {
  bare,
  full: await client("full", middle, root),
  below: await client("below", lower, middle),
  cousin: await client("cousin", sibling, root),
  padded: await client("padded", sibling, middle, root),
  direct: await client("direct", root),
  other: await client("other", otherRoot),
  underLeaf: await client("underLeaf", bare, middle),
  late: await client("late", expired, root),
  soon: await client("soon", early, root),
  misused: await client("misused", forServers, root),
};

async function useCa(...listed: Pair[]): Promise<void> {
  const changes = (): number => lines.filter(({ msg }) => msg === "the new client CA is used").length;
  const before = changes();
  // Add a fresh root, so that the node sees a change even if the listed CAs are the same as before.
  writeFileSync(
    join(folder, "next"),
    pem(...listed, ...(listed.length > 1 ? [await certify("CN=spare")] : [])),
  );
  // Replace the file atomically, because a node that reads during a write may get only the first certificate.
  renameSync(join(folder, "next"), join(folder, "ca.pem"));
  await eventually(() => expect(changes()).toBeGreaterThan(before));
}

test.each<[string, Pair[], string[]]>([
  ["an intermediate alone", [middle], ["bare", "full", "below"]],
  ["an intermediate and its root", [root, middle], ["bare", "full", "below"]],
  ["a chain of three", [lower, root, middle], ["below"]],
  ["two intermediates", [root, middle, sibling], ["bare", "full", "below", "cousin", "padded"]],
  ["an intermediate and two roots", [root, middle, otherRoot], ["bare", "full", "below", "other"]],
  ["expired, not yet valid and server-only intermediates", [root, expired, early, forServers], []],
  ["a root alone", [root], ["full", "below", "cousin", "padded", "direct"]],
  [
    "cross-signed roots",
    [root, otherRoot, crossSigned],
    ["full", "below", "cousin", "padded", "direct", "other"],
  ],
])("a client CA file with %s admits exactly the expected clients", async (_name, listed, admitted) => {
  await useCa(...listed);
  const users = await Promise.all(
    Object.values(CLIENTS).map(
      async (pair) => ((await askJson(https, "/login", pair)) as { user?: string }).user,
    ),
  );
  expect(users.filter((user) => user !== undefined)).toEqual(admitted);
});

test("MQTTS, WSS and resumed TLS sessions admit only clients issued by a trusted intermediate CA", async () => {
  const agents = (["TLSv1.2", "TLSv1.3"] as const).flatMap((maxVersion) =>
    [CLIENTS.below, CLIENTS.cousin].map((pair) => new Agent({ ...pair, maxVersion })),
  );
  const round = async (isResumed: boolean, ofCousin: object): Promise<void> => {
    for (const [index, agent] of agents.entries()) {
      const answer = await ask(https, "/login", { agent });
      expect((answer.socket as TLSSocket).isSessionReused()).toBe(isResumed);
      expect(await json(answer)).toMatchObject(index % 2 === 0 ? { user: "below" } : ofCousin);
    }
  };
  await useCa(root, otherRoot);
  await round(false, { user: "cousin" });
  await useCa(root, middle);
  const refusal = { status: 401, detail: expect.stringContaining("its root alone is not enough") };
  await round(false, refusal);
  await round(true, refusal);
  for (const url of [`mqtts://${mqtts}`, `wss://${https}`]) {
    expect((await mqttAt(url, CLIENTS.bare)).connected).toBe(true);
    await expect(mqttAt(url, CLIENTS.cousin)).rejects.toMatchObject({ code: 0x86 });
  }
  expect(lines).toContainEqual(expect.objectContaining({ authorities: ["CN=root"] }));
});

test("a client certificate is refused if its intermediate CA only has the same name as a trusted one", async () => {
  await useCa(root, middle);
  const namesake = await client("namesake", await authority("middle", root), root);
  // The node may reject the wrong signature during the handshake, so a connection error also counts as a refusal.
  const answer = await askJson(https, "/login", namesake).catch(({ code }) => ({ code }));
  expect(answer).toMatchObject({ code: expect.stringMatching(/^(login_failed|ECONNRESET|EPIPE)$/) });
});

test("a client whose intermediate CA has expired is refused with that cause", async () => {
  await useCa(expired);
  expect(await askJson(https, "/login", CLIENTS.late)).toMatchObject({
    detail: expect.stringMatching(/issuer.* has expired/),
  });
});

test("an intermediate CA that expires while the node runs admits no further client", async () => {
  const clock = new ManualClock(Date.now());
  const files = {
    tlsCert: join(folder, "server.pem"),
    tlsKey: null,
    tlsClientCa: join(folder, "ending.pem"),
  };
  writeFileSync(files.tlsClientCa, middle.cert);
  const options = { ...files, clock, logger: loggerInto([]) };
  const service = new TlsService(await loadCertificate(options), options);
  onTestFinished(() => service.close());
  const server = createServer((socket) =>
    service.handshake(socket, {
      secured: (secure) => secure.end(certificateOf(secure)?.failure === null ? "valid" : "refused"),
      failed: () => socket.destroy(),
    }),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const { port } = server.address() as AddressInfo;
  const verdict = (): Promise<string> => text(connect({ host: "127.0.0.1", port, ca: root.cert, ...bare }));
  expect(await verdict()).toBe("valid");
  clock.jump(91 * DAY_MS);
  await service.certificate.reload();
  expect(await verdict()).toBe("refused");
});

test("doctor explains that a client CA file with a root and an intermediate admits only that intermediate's clients", async () => {
  const tlsClientCa = join(folder, "both.pem");
  writeFileSync(tlsClientCa, pem(root, middle));
  const texts: string[] = [];
  for await (const { text } of examineFiles({
    ...defaultConfig(),
    tlsCert: join(folder, "server.pem"),
    tlsClientCa,
  }))
    texts.push(text);
  expect(texts.slice(-2)).toEqual([
    "the clients' CA root admits clients only through the intermediates that the file lists",
    expect.stringContaining("the clients' CA middle has 89 days left"),
  ]);
});

test.each<[string, Pair[], boolean]>([
  ["the server's intermediate", [middle], true],
  ["another intermediate", [sibling], false],
  ["another intermediate and the root", [sibling, root], true],
])(
  "with --ca naming %s, the server is trusted only if its certificate chains to a listed CA",
  async (_name, listed, isTrusted) => {
    writeFileSync(join(folder, "trusted.pem"), pem(...listed));
    const secureContext = await clientContext(join(folder, "trusted.pem"));
    const socket = connect({ ...placeOf(https), secureContext, rejectUnauthorized: false });
    await once(socket, "secureConnect");
    expect(socket.authorized).toBe(isTrusted);
    socket.destroy();
  },
);

test("doctor warns that a root CA admits all its intermediates when the client CA file skips a level of the chain", async () => {
  const tlsClientCa = join(folder, "gap.pem");
  writeFileSync(tlsClientCa, pem(lower, root));
  const warnings: string[] = [];
  for await (const { verdict, text } of examineFiles({
    ...defaultConfig(),
    tlsCert: join(folder, "server.pem"),
    tlsClientCa,
  }))
    if (verdict === "warning") warnings.push(text);
  expect(warnings).toContainEqual(
    expect.stringContaining("root admits the clients of all its intermediates"),
  );
});
