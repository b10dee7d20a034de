/** Tests the cluster settings: the initial members, joining, the peer listener, and the cluster secret. */
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, test } from "vitest";
import { ConfigError } from "../../../src/base/errors.ts";
import { loadConfig, type ServeConfig } from "../../../src/config/config.ts";
import { joinPeer, type PeerChoices, peerSettings, splitPeer } from "../../../src/config/peer-address.ts";
import { isReadableByOthers, readClusterSecret } from "../../../src/config/secret-file.ts";

function load(argv: readonly string[], file = ""): ServeConfig {
  const config = loadConfig({ argv: ["--config=f", ...argv], environment: {}, readFile: () => file });
  if (config === "help") throw new Error("asked for help");
  return config;
}

/** Returns the message of the `ConfigError` that the task throws, and asserts that it is a single line. */
function complaintOf(task: () => unknown): string {
  try {
    task();
  } catch (error) {
    expect(error).toBeInstanceOf(ConfigError);
    const { message } = error as ConfigError;
    expect(message, "one line").not.toMatch(/[\n\r]/);
    return message;
  }
  throw new Error("no complaint");
}

const LOCAL = "1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003";
const FOUNDERS = [
  { id: "1", peer: "127.0.0.1:7001" },
  { id: "2", peer: "127.0.0.1:7002" },
  { id: "3", peer: "127.0.0.1:7003" },
];
const JOINING = ["--node-id=4", "--join=http://127.0.0.1:8080", "--peer-port=7004"];

describe("host:port", () => {
  test.each([
    ["127.0.0.1:7001", { host: "127.0.0.1", port: 7001 }],
    ["node-1.example.org:65535", { host: "node-1.example.org", port: 65_535 }],
    ["[::1]:1", { host: "::1", port: 1 }],
    ["[fe80::1]:7001", { host: "fe80::1", port: 7001 }],
  ])("%s is split and rejoined unchanged", (text, parts) => {
    expect(splitPeer(text)).toEqual(parts);
    expect(joinPeer(parts)).toBe(text);
  });

  test.each([
    "",
    "a",
    "a:",
    ":1",
    "a:0",
    "a:65536",
    "a:1x",
    "::1:7001",
    "[a]:1",
    "[127.0.0.1]:1",
    "a b:1",
    "a:1:2",
  ])("%j is rejected", (text) => {
    expect(splitPeer(text)).toBeUndefined();
  });

  test.each(["127.0.0:1", "-a:1", `${"a".repeat(64)}:1`, "[::1]", "http://a:1"])(
    "%j is rejected for a bad host or a missing port",
    (text) => {
      expect(splitPeer(text)).toBeUndefined();
    },
  );
});

describe("initial-cluster", () => {
  test.each([
    ["text", JSON.stringify(LOCAL)],
    ["text with blanks", JSON.stringify(LOCAL.replaceAll(",", " , "))],
    ["a list", JSON.stringify(LOCAL.split(","))],
    ["a mapping", "{ 1: 127.0.0.1:7001, 2: 127.0.0.1:7002, 3: 127.0.0.1:7003 }"],
  ])("is accepted as %s in a file", (_what, text) => {
    expect(load([], `initial-cluster: ${text}`).initialCluster).toEqual(FOUNDERS);
  });

  it("turns off single-node mode, as does --join", () => {
    expect(load([]).singleNode).toBe(true);
    expect(load(["--initial-cluster", LOCAL]).singleNode).toBe(false);
    expect(load(["--initial-cluster", LOCAL, "--no-single-node"]).singleNode).toBe(false);
    expect(load(JOINING).singleNode).toBe(false);
  });

  test.each([
    ["an empty value", "", "must be ID=HOST:PORT separated by commas"],
    ["no node id", "127.0.0.1:7001", "must be ID=HOST:PORT separated by commas"],
    ["an invalid node id", "n1=127.0.0.1:7001", "must be a positive whole number"],
    ["a bad port", "1=127.0.0.1:0", "must be host:port with a port from 1 to 65535, IPv6 in brackets"],
    ["IPv6 without brackets", "1=::1:7001", "must be host:port"],
    ["a duplicate node id", "1=127.0.0.1:1,1=127.0.0.1:2", "must name every number once"],
    ["a duplicate address", "1=127.0.0.1:1,2=127.0.0.1:1", "must name every address once"],
    ["a comma at the end", `${LOCAL},`, "must be ID=HOST:PORT separated by commas"],
  ])("is rejected with %s", (_what, text, expected) => {
    expect(complaintOf(() => load([`--initial-cluster=${text}`]))).toContain(
      `flag --initial-cluster: ${expected}`,
    );
  });

  test.each([
    "initial-cluster: 7",
    "initial-cluster: [1]",
    "initial-cluster: { 1: 7001 }",
    "initial-cluster: []",
  ])("is rejected as %j in a file", (file) => {
    expect(complaintOf(() => load([], file))).toMatch(/^key initial-cluster in "f": must be /);
  });
});

describe("combinations of cluster flags", () => {
  const secret = "--cluster-secret-file=s";
  const everywhere = "1=10.0.0.1:7001,2=10.0.0.2:7001";

  test.each<[string, readonly string[], string]>([
    [
      "--initial-cluster without this node",
      [`--initial-cluster=${LOCAL}`, "--node-id=4"],
      "flag --initial-cluster: must name this node too, which is 4 (flag --node-id); add 4=HOST:PORT",
    ],
    [
      "--initial-cluster with --join",
      [...JOINING, `--initial-cluster=${LOCAL}`],
      "flag --join: a node founds a cluster or joins one",
    ],
    [
      "--single-node with --initial-cluster",
      [`--initial-cluster=${LOCAL}`, "--single-node"],
      "flag --single-node: a single node cannot be part of a cluster",
    ],
    ["--single-node with --join", [...JOINING, "--single-node"], "leave it out, or leave out flag --join"],
    [
      "--no-single-node without a cluster",
      ["--no-single-node"],
      "flag --no-single-node: a node that is not single needs a cluster",
    ],
    ["--learner without --join", ["--learner"], "flag --learner: only with --join"],
    [
      "--learner with --initial-cluster",
      [`--initial-cluster=${LOCAL}`, "--learner"],
      "flag --learner: only with --join",
    ],
    ["--join without --node-id", JOINING.slice(1), "flag --join: needs --node-id"],
    ["--join without --peer-port", JOINING.slice(0, 2), "flag --join: needs --peer-port"],
    [
      "--join with a value that is not a URL",
      ["--join=127.0.0.1:8080"],
      "flag --join: must be a URL that begins with http://",
    ],
    ["--peer-host without --peer-port", ["--peer-host=127.0.0.2"], "flag --peer-host: needs --peer-port"],
    [
      "--peer-advertise without --peer-port",
      ["--peer-advertise=a:1"],
      "flag --peer-advertise: needs --peer-port",
    ],
    [
      "a wildcard --peer-host without --peer-advertise",
      [...JOINING, "--peer-host=0.0.0.0", secret],
      "flag --peer-host: no peer can dial 0.0.0.0; add --peer-advertise HOST:PORT",
    ],
    [
      "a --peer-advertise that differs from --initial-cluster",
      [`--initial-cluster=${LOCAL}`, "--peer-advertise=127.0.0.1:7009"],
      "flag --peer-advertise: the others dial 127.0.0.1:7001 (flag --initial-cluster)",
    ],
    [
      "remote members without a secret",
      [`--initial-cluster=${everywhere}`],
      "flag --initial-cluster: 10.0.0.1:7001 can be",
    ],
    [
      "one remote member without a secret",
      ["--initial-cluster=1=127.0.0.1:7001,2=node-2:7001"],
      "node-2:7001 can be reached from other machines; add --cluster-secret-file",
    ],
    [
      "a non-loopback --peer-host without a secret",
      [...JOINING, "--peer-host=10.0.0.4"],
      "flag --peer-host: 10.0.0.4 can be reached",
    ],
    [
      "a non-loopback --peer-advertise without a secret",
      [...JOINING, "--peer-advertise=node-4:7004"],
      "flag --peer-advertise: node-4:7004 can be reached",
    ],
    [
      "the same port for peers and MQTT",
      [...JOINING, "--mqtt-port=7004"],
      "flag --peer-port: 7004 is this node's MQTT port too (flag --mqtt-port)",
    ],
    [
      "the same port for peers and HTTP",
      ["--initial-cluster=1=127.0.0.1:8080"],
      "flag --initial-cluster: 8080 is this node's HTTP port too (setting http-port (its default))",
    ],
  ])("rejects %s", (_what, argv, expected) => {
    expect(complaintOf(() => load(argv))).toContain(expected);
  });

  test.each<[string, readonly string[]]>([
    ["members on loopback without a secret", [`--initial-cluster=${LOCAL}`, "--node-id=3"]],
    ["--initial-cluster with one member", ["--initial-cluster=1=127.0.0.1:7001"]],
    ["remote members with a secret", [`--initial-cluster=${everywhere}`, secret]],
    ["--learner with --join", [...JOINING, "--learner"]],
    [
      "a wildcard --peer-host with --peer-advertise and a secret",
      [...JOINING, "--peer-host=::", "--peer-advertise=n4:1", secret],
    ],
    ["a single node that others may join", ["--peer-port=7001"]],
    ["port 0 for every listener", ["--mqtt-port=0", "--http-port=0", "--peer-port=0"]],
  ])("accepts %s", (_what, argv) => {
    expect(() => load(argv)).not.toThrow();
  });
});

describe("docs/operations/cluster.md", () => {
  const text = readFileSync(
    new URL("../../../docs/operations/cluster.md", import.meta.url),
    "utf8",
  ).replaceAll("\\\n", " ");
  const founders = /CLUSTER=(\S+)/.exec(text)?.[1] ?? "";
  const commands = [...text.matchAll(/npx jangada serve (.+)/g)].map(([, flags = ""]) =>
    flags.replace("$CLUSTER", founders).trim(),
  );

  it("contains at least five serve commands", () => {
    expect(commands.length).toBeGreaterThan(4);
  });

  test.each(commands)("serve %s is a valid cluster configuration", (flags) => {
    expect(peerSettings(load(flags.split(/\s+/)))).not.toBeNull();
  });
});

describe("the peer listener", () => {
  const none: PeerChoices = {
    nodeId: "1",
    initialCluster: [],
    peerHost: null,
    peerPort: null,
    peerAdvertise: null,
  };
  const founders = (peer: string): PeerChoices["initialCluster"] => [
    { id: "1", peer },
    { id: "2", peer: "10.0.0.2:7002" },
  ];

  test.each<[string, Partial<PeerChoices>, ReturnType<typeof peerSettings>]>([
    ["of a single node is disabled", {}, null],
    [
      "with only --peer-port binds loopback",
      { peerPort: 0 },
      { host: "127.0.0.1", port: 0, advertise: null },
    ],
    [
      "with --peer-host binds that address",
      { peerPort: 7, peerHost: "10.0.0.9" },
      { host: "10.0.0.9", port: 7, advertise: null },
    ],
    [
      "advertised by host name binds 0.0.0.0",
      { peerPort: 7, peerAdvertise: "node-4:7004" },
      { host: "0.0.0.0", port: 7, advertise: "node-4:7004" },
    ],
    [
      "advertised by IP address binds that address",
      { peerPort: 7, peerAdvertise: "10.0.0.4:7004" },
      { host: "10.0.0.4", port: 7, advertise: "10.0.0.4:7004" },
    ],
    [
      "of an initial member with an IPv4 address binds that address",
      { initialCluster: founders("10.0.0.1:7001") },
      { host: "10.0.0.1", port: 7001, advertise: "10.0.0.1:7001" },
    ],
    [
      "of an initial member with an IPv6 address binds that address",
      { initialCluster: founders("[::1]:7001") },
      { host: "::1", port: 7001, advertise: "[::1]:7001" },
    ],
    [
      "of an initial member on localhost binds localhost",
      { initialCluster: founders("localhost:7001") },
      { host: "localhost", port: 7001, advertise: "localhost:7001" },
    ],
    [
      "of an initial member with a host name binds 0.0.0.0",
      { initialCluster: founders("node-1:7001") },
      { host: "0.0.0.0", port: 7001, advertise: "node-1:7001" },
    ],
    [
      "of an initial member behind NAT binds --peer-host and --peer-port",
      { initialCluster: founders("192.0.2.1:7001"), peerHost: "::", peerPort: 9001 },
      { host: "::", port: 9001, advertise: "192.0.2.1:7001" },
    ],
    [
      "of a node missing from --initial-cluster is disabled",
      { nodeId: "3", initialCluster: founders("a:1") },
      null,
    ],
  ])("%s", (_what, choices, expected) => {
    expect(peerSettings({ ...none, ...choices })).toEqual(expected);
  });
});

describe("the cluster secret file", () => {
  let dir: string;
  beforeAll(() => {
    dir = mkdtempSync(join(tmpdir(), "jangada-secret-"));
  });
  afterAll(() => rmSync(dir, { recursive: true }));

  const SECRET = "0123456789abcdef";
  function file(content: string | Buffer, mode = 0o600): string {
    const path = join(dir, `${mode}-${Buffer.from(content).length}`);
    writeFileSync(path, content);
    chmodSync(path, mode);
    return path;
  }

  test.each([
    [SECRET, SECRET],
    [`${SECRET}\n`, SECRET],
    [`${SECRET}\r\n`, SECRET],
    [`${SECRET}\n\n`, `${SECRET}\n`],
    [` ${SECRET} `, ` ${SECRET} `],
  ])("containing %j yields the secret %j", (content, secret) => {
    expect(readClusterSecret(file(content)).bytes.toString()).toBe(secret);
  });

  test.each([0o600, 0o400])("is accepted without a warning with mode %o", (mode) => {
    expect(readClusterSecret(file(SECRET, mode)).warning).toBeNull();
  });

  test.each([0o640, 0o644, 0o444, 0o440, 0o604])("causes a warning with mode %o", (mode) => {
    const { bytes, warning } = readClusterSecret(file(SECRET, mode));
    expect(bytes.toString()).toBe(SECRET);
    expect(warning).toContain(`may read the cluster secret (mode 0${mode.toString(8)}); chmod 600 it`);
  });

  test.each([
    [0o440, false, false],
    [0o640, false, false],
    [0o444, false, true],
    [0o440, true, true],
    [0o400, true, false],
  ])(
    "with mode %o (owned by the node's user: %s) counts as readable by others: %s",
    (mode, isOwn, expected) => {
      expect(isReadableByOthers(mode, isOwn)).toBe(expected);
    },
  );

  test.each([0o620, 0o602, 0o666, 0o660])("is refused with mode %o", (mode) => {
    expect(complaintOf(() => readClusterSecret(file(SECRET, mode)))).toContain("may write it");
  });

  it("may be a symlink, as in containers, in which case the target's mode is checked", () => {
    symlinkSync(file(`${SECRET}link`), join(dir, "link"));
    expect(readClusterSecret(join(dir, "link")).warning).toBeNull();
  });

  it("is rejected if missing, not a regular file, too short or too long, without echoing the secret", () => {
    mkdirSync(join(dir, "sub"));
    expect(complaintOf(() => readClusterSecret(join(dir, "gone")))).toContain("there is no such file");
    expect(complaintOf(() => readClusterSecret(join(dir, "sub")))).toContain("it is no file");
    expect(complaintOf(() => readClusterSecret("/dev/zero"))).toContain("it is no file");
    expect(complaintOf(() => readClusterSecret(file("a".repeat(5_000))))).toContain("more than 4096 bytes");
    const short = complaintOf(() => readClusterSecret(file("hush-hush-hush\n")));
    expect(short).toContain("the secret has 14 bytes and needs 16");
    expect(short).not.toContain("hush");
  });
});
