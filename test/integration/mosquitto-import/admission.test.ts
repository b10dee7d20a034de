/** Compares which clients the real mosquitto lets in with which ones a node with the imported settings does. */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { request } from "node:http";
import type { IClientOptions } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { parseServeConfig } from "../../../src/cli/import/plan/plan.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { root as otherAuthority } from "../tls/certificates.ts";
import { clientOf, mosquittoOr, OWN_ACCOUNT, Site, startMosquitto } from "./support.ts";

const TLS = "certfile @/certs/server.pem\nkeyfile @/certs/server.key\ncafile @/certs/ca.pem";
const REQUIRED = `${TLS}\nrequire_certificate true`;
const IDENTITY = `${REQUIRED}\nuse_identity_as_username true`;
const PASSWORDS = "password_file @/passwd";
const ANONYMOUS = "allow_anonymous true";
const PER_LISTENER = "per_listener_settings true";

/** `FIRST` and `SECOND` stand for listeners on loopback. The option is one at which the import must stop. */
const CONFIGURATIONS: readonly (readonly [lines: readonly string[], stopsAt?: string])[] = [
  [["FIRST"]],
  [["FIRST", ANONYMOUS]],
  [["FIRST", ANONYMOUS, "SECOND", "protocol websockets"]],
  [["FIRST", ANONYMOUS, "acl_file @/public"]],
  [["FIRST", ANONYMOUS, "acl_file @/named"], "acl_file"],
  [["FIRST", PASSWORDS]],
  [["FIRST", ANONYMOUS, PASSWORDS]],
  [["FIRST", ANONYMOUS, PASSWORDS, "acl_file @/named"]],
  [["FIRST", TLS, PASSWORDS]],
  [["FIRST", REQUIRED]],
  [["FIRST", REQUIRED, ANONYMOUS]],
  [["FIRST", REQUIRED, PASSWORDS], "require_certificate"],
  [["FIRST", IDENTITY]],
  [["FIRST", IDENTITY, PASSWORDS, ANONYMOUS]],
  [["FIRST", IDENTITY, "crlfile @/crl.pem"]],
  [["FIRST", REQUIRED, ANONYMOUS, "crlfile @/crl.pem"]],
  [["FIRST", IDENTITY, "cafile @/both.pem", "crlfile @/crl.pem"], "crlfile"],
  [["FIRST", TLS, PASSWORDS, "crlfile @/crl.pem"]],
  [["FIRST", TLS, PASSWORDS, "use_identity_as_username true"], "use_identity_as_username"],
  [["FIRST", REQUIRED, "use_subject_as_username true", "acl_file @/named"], "use_subject_as_username"],
  [[PASSWORDS, "FIRST", "SECOND", IDENTITY], "require_certificate"],
  [[PER_LISTENER, "FIRST", PASSWORDS, "SECOND", TLS, "password_file @/others"], "password_file"],
  [
    [PER_LISTENER, "FIRST", PASSWORDS, "acl_file @/named", "SECOND", TLS, PASSWORDS, "acl_file @/public"],
    "acl_file",
  ],
  [[PER_LISTENER, "FIRST", PASSWORDS, "SECOND", TLS, PASSWORDS]],
];

/** Creates the files that the configurations name. The certificate of `stolen` is in the CRL. */
async function siteWithFiles(): Promise<Site> {
  const site = new Site({
    public: "pattern readwrite probe\n",
    named: "topic read news\nuser ann\ntopic readwrite probe\n",
    index: "",
    "ca.cnf":
      "[ca]\ndefault_ca = own\n[own]\ndatabase = @/index\ndefault_md = sha256\ndefault_crl_days = 30\n",
  });
  await site.certify("ann", "stolen");
  const pems = [readFileSync(site.path("certs/ca.pem"), "utf8"), otherAuthority.cert];
  site.write("both.pem", pems.join("\n"));
  site.addUsers({ ann: "one" });
  site.addUsers({ bob: "two" }, "others");
  const ca = ["ca", "-config", "ca.cnf", "-cert", "certs/ca.pem", "-keyfile", "certs/ca.key"];
  for (const args of [
    ["-revoke", "certs/clients/stolen.pem"],
    ["-gencrl", "-out", "crl.pem"],
  ])
    execFileSync("openssl", [...ca, ...args], { cwd: site.folder, stdio: "ignore" });
  return site;
}

/** Returns for each kind of client whether it is refused, may only connect, or may also publish. */
async function outcomesAt(site: Site, place: IClientOptions): Promise<Record<string, string>> {
  const file = (name: string): Buffer => readFileSync(site.path(`certs/${name}`));
  const certificates = place.protocol === "mqtts" ? ["", "ann", "stolen"] : [""];
  const logins = [
    {},
    { username: "ann", password: "one" },
    { username: "ann", password: "wrong" },
    { username: "DVES_USER", password: "DVES_PASS" },
    { username: "DVES_USER" },
  ];
  const outcomes: Record<string, string> = {};
  for (const name of certificates)
    for (const login of logins) {
      const pair = name === "" ? {} : { cert: file(`clients/${name}.pem`), key: file(`clients/${name}.key`) };
      const options = { ...place, ...login, ...pair, ca: file("ca.pem"), protocolVersion: 5 } as const;
      outcomes[`${name} ${JSON.stringify(login)}`] = await outcomeOf(options);
    }
  return outcomes;
}

function outcomeOf(options: IClientOptions): Promise<string> {
  return clientOf(options).then(
    (client) =>
      client.publishAsync("probe", "", { qos: 1 }).then(
        () => "publishes",
        () => "connects",
      ),
    () => "refused",
  );
}

async function serve(site: Site, more: Parameters<typeof startTestNode>[0] = {}): Promise<TestNode> {
  const path = site.path("jangada.yaml");
  const config = parseServeConfig(readFileSync(path, "utf8"), path);
  const node = await startTestNode({ ...config, httpsPort: 0, ...more });
  onTestFinished(() => node.stop());
  return node;
}

it.for(CONFIGURATIONS)(
  "%j lets in the same clients as mosquitto, or stops",
  async ([lines, stopsAt], { skip }) => {
    const program = mosquittoOr(skip);
    const [site, port] = await Promise.all([siteWithFiles(), freePort(2)]);
    const text = lines.join("\n");
    const conf = text
      .replace("FIRST", `listener ${port} 127.0.0.1`)
      .replace("SECOND", `listener ${port + 1} 127.0.0.1`);
    site.write("mosquitto.conf", `${conf}\n${OWN_ACCOUNT}\n`);
    const { code, all } = await site.import();
    if (stopsAt !== undefined) {
      expect([code, existsSync(site.path("jangada.yaml"))], all).toEqual([1, false]);
      expect(all).toMatch(new RegExp(`--accept ${stopsAt}\\n$`));
      return;
    }
    expect(code, all).toBe(0);
    const places = text
      .split(/FIRST|SECOND/)
      .slice(1)
      .map((section, at): IClientOptions => {
        const protocol = section.includes("websockets")
          ? "ws"
          : section.includes("certfile")
            ? "mqtts"
            : "mqtt";
        return { port: port + at, protocol };
      });
    const outcomes = () => Promise.all(places.map((place) => outcomesAt(site, place)));
    const mosquitto = await startMosquitto(program, site.path("mosquitto.conf"), port + places.length - 1);
    const expected = await outcomes();
    await mosquitto.stop();
    await serve(site, text.includes("websockets") ? {} : { httpPort: 0 });
    expect(await outcomes()).toEqual(expected);
  },
);

function statusOf(
  { httpPort: port }: TestNode,
  line: string,
  headers: Record<string, string>,
): Promise<number> {
  const [method, path] = line.split(" ");
  return new Promise((resolve, reject) => {
    const sent = request({ host: "127.0.0.1", port, method, path, headers }, (response) =>
      resolve(response.resume().statusCode ?? 0),
    );
    sent.on("error", reject).end(method === "GET" ? undefined : '{"name":"admin","filters":["#"]}');
  });
}

const PUBLISH = "POST /topic/messages?topic=a";
const MANAGEMENT = [
  "POST /access/users",
  "PUT /consumers/c",
  "POST /backup",
  "GET /access",
  "GET /clients",
  "GET /overview",
];

it.for([
  ["listener 1883\nlistener 9001\nprotocol websockets", 201],
  ["listener 9001 127.0.0.1\nprotocol websockets", 201],
  ["listener 1883", 421],
] as const)("with %j and anonymous clients, nobody manages the node", async ([listeners, fromPages]) => {
  const site = new Site({ "mosquitto.conf": `${ANONYMOUS}\n${listeners}\n` });
  expect((await site.import()).code).toBe(0);
  const node = await serve(site, { mqttPort: 0, httpPort: 0 });
  const rebound = { host: "rebound.example", origin: "http://rebound.example" };
  for (const headers of [{}, { origin: "https://other.example" }, rebound])
    for (const line of MANAGEMENT)
      expect([401, 403, 421], `${line} ${JSON.stringify(headers)}`).toContain(
        await statusOf(node, line, headers),
      );
  expect([await statusOf(node, PUBLISH, {}), await statusOf(node, PUBLISH, rebound)]).toEqual([
    201,
    fromPages,
  ]);
  expect(await outcomeOf({ port: node.mqttPort, username: "made", password: "up" })).toBe("publishes");
  expect((await site.import()).out).toContain("nothing to change");
});

it("an import that fails leaves no settings with which a node would start without the rules", async () => {
  const site = new Site({ "mosquitto.conf": `listener 1883 127.0.0.1\n${PASSWORDS}`, passwd: "" });
  const { code, notes } = await site.import(["--url", `http://127.0.0.1:${await freePort()}`]);
  expect([code, existsSync(site.path("jangada.yaml"))]).toEqual([1, false]);
  expect(notes).toContain("removed jangada.yaml again");
});
