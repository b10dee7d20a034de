/** Tests how the import converts mosquitto's files. No node runs, and no address in these files is contacted. */
import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { hostname } from "node:os";
import { describe, expect, it } from "vitest";
import { NUMBERS, SCOPES, SWITCHES } from "../../../src/cli/import/conf/options.ts";
import { type MosquittoVersion, readConf } from "../../../src/cli/import/conf/read-conf.ts";
import { errorCount, planOf } from "../../../src/cli/import/plan/plan.ts";
import { formatImportReport } from "../../../src/cli/import/report.ts";
import { Site } from "./support.ts";

const HASH = `$6$${Buffer.alloc(12).toString("base64")}$${Buffer.alloc(64).toString("base64")}`;
const FILES = {
  passwd: `ann:${HASH}\n`,
  others: `bob:${HASH}\n`,
  acl: "user ann\ntopic read a/#\n",
  wide: "pattern #\n",
};
const TLS = "certfile @/certs/server.pem\nkeyfile @/certs/server.key";

function planned(text: string, version: MosquittoVersion = "2.0", site = new Site(FILES)) {
  site.write("mosquitto.conf", text);
  const plan = planOf(readConf(site.path("mosquitto.conf"), version), "/data");
  const grants = plan.rules?.changes.flatMap((one) =>
    one.op === "grant" ? [`${one.to} ${one.right} ${one.filter}`] : [],
  );
  const said = formatImportReport(plan, true).join("\n").replaceAll(`${site.folder}/`, "");
  return { plan, grants, said, settings: Object.fromEntries(plan.settings) };
}

async function certified(): Promise<Site> {
  const site = new Site(FILES);
  await site.certify("dev");
  return site;
}

it("the import report says what happened to every mosquitto option, whatever its value or section", () => {
  const site = new Site(FILES);
  const around = [
    "",
    `per_listener_settings true\nlistener 1\n${TLS}\nplugin p.so\nconnection c\naddress h\ntopic #\n`,
    "connection c\naddress h\ntopic #\nbridge_cafile @/certs/ca.pem\nlistener 1\nlistener 2\n",
  ];
  for (const option of SCOPES.keys()) {
    const values = SWITCHES.has(option) ? ["true", "false"] : NUMBERS.has(option) ? ["0", "2"] : ["true"];
    for (const text of around.flatMap((before) =>
      values.map((value) => `${before}${option} ${value}\n`.repeat(2)),
    )) {
      const { lines } = planned(text, "2.1", site).plan.conf;
      expect(
        lines.filter(({ hasVerdict }) => !hasVerdict),
        text,
      ).toEqual([]);
      for (const { kind, detail } of lines.flatMap(({ verdicts }) => verdicts))
        if (kind === "dropped" || kind === "opener")
          expect(detail, "a remedy follows the cause").toContain("; ");
    }
  }
});

describe("listeners", () => {
  it.each([
    ["", "2.0", { host: "127.0.0.1", "mqtt-port": 1883 }],
    ["", "1.6", { host: "0.0.0.0", "mqtt-port": 1883, "ignore-unknown-users": true }],
    ["listener 1884", "1.6", { host: "0.0.0.0", "mqtt-port": 1884, "http-hosts": "localhost" }],
    ["listener 1884 # all", "2.0", { host: "0.0.0.0", "mqtt-port": 1884 }],
    ["password_file @/passwd", "1.6", { host: "0.0.0.0", "mqtt-port": 1883 }],
    ["port 1885\nbind_address 10.0.0.7", "2.0", { host: "10.0.0.7", "mqtt-port": 1885 }],
    ["listener 8080\nlistener 9883\nprotocol http_api", "2.1", { "mqtt-port": 8080, "http-port": 8081 }],
    [
      "max_connections 9\nlistener 9001\nprotocol websockets",
      "2.0",
      { "mqtt-port": 1883, "http-port": 9001, "cors-origins": "*" },
    ],
    [
      "listener 9001\nprotocol websockets\nwebsockets_origin https://a.example",
      "2.1",
      { "mqtt-port": 0, "cors-origins": "https://a.example" },
    ],
    ["listener 8883\npsk_hint h\nallow_anonymous true", "2.0", { host: "127.0.0.1", "mqtt-port": 0 }],
    ["listener 1883\nmount_point a/\nallow_anonymous true", "2.0", { host: "127.0.0.1", "mqtt-port": 0 }],
    ["listener 1883\nbind_interface none0", "2.0", { host: "127.0.0.1" }],
  ] as const)("%j of mosquitto %s is converted to the matching host and ports", (text, version, wanted) => {
    const { settings, plan } = planned(text, version);
    expect(settings).toMatchObject(wanted);
    expect(["allow-anonymous" in settings, errorCount(plan)]).toEqual([false, 0]);
  });

  it("the report names the listeners that are dropped, and those that become more widely reachable", async () => {
    const both = planned(
      `listener 1883\nlistener 8883\n${TLS}\nlistener 8884\n${TLS}`,
      "2.0",
      await certified(),
    );
    expect(both.settings).toMatchObject({ host: "0.0.0.0", "mqtt-port": 1883, "mqtts-port": 8883 });
    expect(both.settings).toMatchObject({ "allow-plain-mqtt": true });
    const local = planned(
      `listener 1883 127.0.0.1\nlistener 8883\n${TLS}\nlistener 9001\nprotocol websockets`,
      "2.0",
      await certified(),
    );
    expect(local.settings).not.toHaveProperty("allow-plain-mqtt");
    expect(local.said).toMatch(
      /listener 9001\n +cannot be carried over: .* this machine alone; move the clients/,
    );
    expect(both.said).toMatch(/listener 8884\n +cannot be carried over: a node has one mqtts-port/);
    expect(planned("listener 1883\nlistener 9001 127.0.0.1\nprotocol websockets").said).toMatch(
      /more open than mosquitto: .* port 9001 would be on 0.0.0.0 in place of 127.0.0.1/,
    );
  });
});

describe("authentication", () => {
  it("anonymous access stays off where mosquitto required a client certificate", async () => {
    const text = `allow_anonymous true\nlistener 8883\n${TLS}\ncafile @/certs/ca.pem\nrequire_certificate true`;
    const { settings, grants } = planned(text, "2.0", await certified());
    expect([settings["allow-anonymous"], "tls-client-ca" in settings]).toEqual([undefined, true]);
    expect(grants).toEqual(["@users read #", "@users write #", "@users read $SYS/broker/#"]);
  });

  it("a certificate alone is not accepted where mosquitto also required a password", async () => {
    const text = `password_file @/passwd\nlistener 8883\n${TLS}\ncafile @/certs/ca.pem\nrequire_certificate true`;
    const { settings, said } = planned(text, "2.0", await certified());
    expect(settings).not.toHaveProperty("tls-client-ca");
    expect(said).toMatch(/more open than mosquitto: .*the password alone/);
  });

  it("two listeners with different authentication rules are imported with the stricter rules", () => {
    const { grants, said, plan } = planned(`per_listener_settings true
listener 1883\npassword_file @/passwd\nacl_file @/acl
listener 9001 127.0.0.1\nprotocol websockets\nallow_anonymous true\npassword_file @/others\nacl_file @/wide`);
    expect([grants, plan.auth.isAnonymous]).toEqual([["ann read a/#"], false]);
    expect(said).toMatch(/allow_anonymous true\n +cannot be carried over/);
    expect(said).toMatch(/more open than mosquitto: .*could also log in at port 1883/);
  });

  it("the files of mosquitto 2.1's password and ACL plugins are read", () => {
    const { grants, plan } =
      planned(`plugin_load pw /usr/lib/mosquitto_password_file.so\nplugin_opt_password_file @/passwd
global_plugin /usr/lib/mosquitto_acl_file.so\nplugin_opt_acl_file @/acl\nlistener 1883\nplugin_use pw`);
    expect([grants, plan.auth.passwords.length]).toEqual([["ann read a/#"], 1]);
  });

  it.each([
    ["plugin /usr/lib/mosquitto_dynamic_security.so\nplugin_opt_config_file d.json", "mosquitto_ctrl dynsec"],
    ["auth_plugin go-auth.so\npassword_file @/passwd", "loads no plugins"],
    ["acl_file @/empty", "the rules of empty"],
  ])("%j results in no grants, and the report says why", (text, words) => {
    const { grants, settings, said } = planned(
      `listener 1883\nallow_anonymous true\n${text}`,
      "2.0",
      new Site({ ...FILES, empty: "# none\n" }),
    );
    expect([grants, settings["allow-anonymous"]]).toEqual([[], undefined]);
    expect(said).toContain(words);
  });

  it.each([
    [
      "go-auth.so",
      "jwt, http",
      "http_host h\nauth_opt_http_params_mode form\nauth_opt_auth_cache_seconds 30",
    ],
    ["auth-plug.so", "http", "http_ip h\nauth_opt_http_basic_auth_key s3cret\nauth_opt_auth_cacheseconds 30"],
  ])("the report says how to adapt the HTTP service of %s", (plugin, backends, own) => {
    const { grants, settings, said, plan } = planned(`listener 1883\nauth_plugin /usr/lib/${plugin}
auth_opt_backends ${backends}\nauth_opt_${own}\nauth_opt_http_getuser_uri /user?key=s3cret
auth_opt_http_aclcheck_uri /acl\nauth_opt_http_superuser_uri /super`);
    expect([grants, settings["login-url"], errorCount(plan)]).toEqual([[], undefined, 0]);
    expect(said).toMatch(/cannot be carried over: .*--login-url.*\{user, password, clientId\}.*status 403/);
    expect(said).toMatch(/getuser_uri \*+\n +works differently: .*200 alone lets no one in/);
    expect(said).toMatch(/aclcheck_uri \*+\n +cannot be carried over: .*as grants/);
    expect(said).toMatch(/superuser_uri \*+\n +cannot be carried over: .*no administrator/);
    expect(said).toMatch(/seconds \*+\n +works differently: .*--login-cache/);
    expect(said).not.toContain("s3cret");
  });

  it("the report suggests --login-url once for database backends", () => {
    const { said } = planned("listener 1883\nplugin go-auth.so\nplugin_opt_backends postgres,redis");
    expect(said.match(/reads no database.*--login-url/g)).toHaveLength(1);
  });
});

it("mosquitto's limits are converted to settings", () => {
  const text =
    "listener 1\nmax_connections 50\nmessage_size_limit 9000\nmax_packet_size 8000\npersistent_client_expiration 2m\nmax_keepalive 120\nsys_interval 0\nlog_type error\nlog_type warning";
  expect(planned(text).settings).toMatchObject({
    "max-connections": 50,
    "max-payload-bytes": 8000,
    "max-session-expiry": "60d",
    "max-keep-alive": "120s",
    "sys-interval": "0s",
    "log-level": "warn",
  });
});

it("bridge definitions are parsed as mosquitto parses them", async () => {
  const { plan, said } = planned(
    `connection my/cloud\naddresses a.example ::1:1884 # spare\ntopic a/#\ntopic "b c/#" BOTH 2 here/ there/
topic "" in 1 local remote\ntopic d in 0 "" r/ # note\ntopic $aws/# in 1\nusername u\npassword p #1
connection iot\naddress iot.example:443\ntopic # out 1\nremote_clientid thing 1\nbridge_protocol_version mqttv50\nbridge_cafile @/certs/ca.pem
bridge_certfile @/certs/clients/dev.pem\nbridge_keyfile @/certs/clients/dev.key\nbridge_alpn x-amzn-mqtt-ca\nbridge_insecure true
connection public\naddress b.example:8883\ntopic #\nbridge_capath /etc/ssl/certs/
connection keys\naddress c.example\ntopic #\nbridge_identity i\nbridge_psk 00`,
    "2.1",
    await certified(),
  );
  const [first, second, third] = plan.bridges.map(({ body }) => body);
  expect(plan.bridges.map(({ name }) => name)).toEqual(["my-cloud", "iot", "public"]);
  expect(first).toEqual({
    to: "mqtt://a.example:1883",
    fallbacks: ["mqtt://[::1]:1884"],
    roundRobin: false,
    mappings: [
      { pattern: "a/#", direction: "out", outage: "drop" },
      { pattern: "b c/#", direction: "both", localPrefix: "here/", prefix: "there/" },
      { pattern: "", direction: "in", localPrefix: "local", prefix: "remote" },
      { pattern: "d", direction: "in", prefix: "r/", outage: "drop" },
    ],
    clientId: `${hostname()}.my/cloud`,
    username: "u",
    password: "p #1",
    protocol: "3.1.1",
    keepAliveSeconds: 60,
  });
  expect(second).toMatchObject({
    to: "mqtts://iot.example:443",
    clientId: "thing 1",
    protocol: "5.0",
    alpn: "x-amzn-mqtt-ca",
    verifyHostname: false,
  });
  expect([second?.["ca"], second?.["cert"], second?.["key"]].join()).toMatch(
    /CERTIFICATE.*,.*CERTIFICATE.*,.*PRIVATE KEY/s,
  );
  expect([third?.["to"], third?.["ca"]]).toEqual(["mqtts://b.example:8883", undefined]);
  expect(said).toMatch(/topic \$aws\/# in 1\n +cannot be carried over: .*topic # in 1 aws\/ \$aws\/\n/);
  expect(said).toMatch(/my\/cloud\n(.*\n)? +cannot be carried over: the bridge's state .*notification_topic/);
});

describe("the options of a bridge", () => {
  const [out, into, both] = ["out", "in", "both"].map((direction) => ({ pattern: "a/#", direction }));
  const drop = { outage: "drop" };
  const usual = { to: "mqtt://h:1883", clientId: "id", protocol: "3.1.1", keepAliveSeconds: 60 };
  const bridgeOf = (lines: string) => planned(`connection c\naddress h\nremote_clientid id\n${lines}`);

  it.each([
    ["topic a/# both 1", { mappings: [both] }],
    ["topic a/# both 0", { mappings: [{ ...both, ...drop }] }],
    ["topic a/# both 0\nqueue_qos0_messages true", { mappings: [out, { ...into, ...drop }] }],
    ["topic a/# both 1\ncleansession true", { mappings: [both], cleanSession: true }],
    ["topic a/# both 1\nlocal_cleansession true", { mappings: [{ ...out, ...drop }, into] }],
    [
      "topic a/# both 1\ncleansession true\nlocal_cleansession false",
      { mappings: [{ ...out, outage: "keep" }, into], cleanSession: true },
    ],
    ["topic a/# out 1\nbridge_outgoing_retain false", { mappings: [out], outgoingRetain: false }],
    [
      "topic a/# out 1\nnotifications false\nnotification_topic up",
      { mappings: [out], notifications: undefined },
    ],
    ["topic a/# out 1\nnotification_topic $up", { mappings: [out], notifications: undefined }],
    [
      "topic a/# out 1\nnotifications_local_only true\nnotification_topic up",
      { mappings: [out], notifications: "local", notificationTopic: "up" },
    ],
    ["topic a/# out 1\naddress h i", { mappings: [out], fallbacks: ["mqtt://i:1883"], roundRobin: false }],
    ["topic a/# out 1\naddress h i\nround_robin true", { mappings: [out], fallbacks: ["mqtt://i:1883"] }],
    ['topic a/# in 1 "" $share/g/', { mappings: [{ ...into, prefix: "$share/g/" }] }],
    ["topic $share/g/a/# in 1", { mappings: [{ ...into, prefix: "$share/g/" }] }],
  ])("%j is converted to the matching bridge settings", (lines, fields) => {
    expect(bridgeOf(lines).plan.bridges[0]?.body).toEqual({ ...usual, notifications: "both", ...fields });
  });

  it.each([
    ["topic $aws/things/p/shadow/# both 1", "aws/things/p/shadow/#", "$aws/things/p/shadow/#"],
    ["topic $aws/rules/r out", "aws/rules/r", "$aws/rules/r"],
    ['topic $SYS/# in 0 "" r/', "SYS/#", "r/$SYS/#"],
    ["topic # out 1 $aws/ $aws/", "aws/#", "$aws/#"],
    ["topic $one in 1", "one", "$one"],
  ])(
    "the unsupported line %j gets a suggested replacement that keeps the remote topic",
    (line, local, remote) => {
      const [, offered = ""] = /write the line as: (.*)/.exec(bridgeOf(line).said) ?? [];
      const { pattern, localPrefix, prefix } = bridgeOf(offered).plan.bridges[0]?.body.mappings?.[0] ?? {};
      expect([`${localPrefix}${pattern}`, `${prefix}${pattern}`]).toEqual([local, remote]);
    },
  );
});

it.each([
  ["log_dest topic", "cannot be carried over"],
  ["log_dest file /var/log/mosquitto.log", "works differently"],
  ["connection_messages false", "works differently"],
  ["max_queued_messages 10", "works differently"],
  ["memory_limit 1000000", "works differently"],
  ["allow_duplicate_messages true", "works differently"],
  ["try_private false", "works differently"],
  ["restart_timeout 600", "works differently"],
  ["bridge_session_expiry_interval 60", "works differently"],
  ["bridge_tls_version tlsv1.3", "more open than mosquitto"],
])("the import report points out that %j behaves differently after the migration", (line, verdict) => {
  expect(planned(`connection c\naddress h\ntopic #\n${line}`).said).toContain(`${line}\n    ${verdict}: `);
});

describe("jangada import mosquitto", () => {
  it.each([
    ["clientid_prefixes secure-", "clientid_prefixes"],
    ["use_username_as_clientid true", "use_username_as_clientid"],
    ["retain_available false", "retain_available"],
    ["accept_protocol_versions 5", "accept_protocol_versions"],
    [`${TLS}\ntls_version tlsv1.3`, "tls_version"],
    [`${TLS}\nciphers ECDHE-ECDSA-AES256-GCM-SHA384`, "ciphers"],
    ["listener 9001 127.0.0.1\nprotocol websockets", "listener"],
    ["plugin go-auth.so\nacl_file @/acl", "acl_file"],
    ["connection c\naddress h\ntopic #\nbridge_require_ocsp true", "bridge_require_ocsp"],
  ])("stops at %j, which a node cannot reproduce, until it is accepted", async (line, option) => {
    const site = line.includes("certs") ? await certified() : new Site(FILES);
    site.write("mosquitto.conf", `listener 1883\n${line}`);
    const { code, notes } = await site.import();
    expect(notes).toMatch(new RegExp(`more open than mosquitto: .*--accept ${option}\n$`, "s"));
    expect([code, existsSync(site.path("jangada.yaml"))]).toEqual([1, false]);
    const accepted = await site.import(["--accept", option]);
    expect([accepted.code, accepted.out]).toEqual([0, expect.stringContaining(`--accept ${option}`)]);
  });

  it("reads a container's config files despite a BOM, CRLF and tabs, and follows includes in mosquitto's order", async () => {
    const site = new Site({
      "config/mosquitto.conf":
        "\ufeff# a comment\r\nlistener\t1884\r\n  password_file /mosquitto/config/passwd \r\ninclude_dir /mosquitto/config/conf.d\r\nmax_connections 7\r\n",
      "config/passwd": FILES.passwd,
      "config/conf.d/B.conf": "sys_interval 3\ninclude_dir /nowhere",
      "config/conf.d/a.conf": "sys_interval 2\nlistener 9001\nprotocol websockets",
      "config/conf.d/c.conf.bak": "sys_interval 4",
    });
    const { code, out } = await site.import(["--dry-run"], "config/mosquitto.conf");
    expect(code).toBe(0);
    expect(out.match(/\w+\.conf:\d+(?=: )/g)?.join(" ")).toBe(
      "mosquitto.conf:2 mosquitto.conf:3 mosquitto.conf:4 a.conf:1 a.conf:2 a.conf:3 B.conf:1 B.conf:2 mosquitto.conf:5",
    );
    expect(out).toMatch(
      /read 9 lines and 1 comment: .*would write .* sys-interval: 3s\n.*would bring 1 user/s,
    );
    expect(existsSync(site.path("jangada.yaml"))).toBe(false);
  });

  it("prints no password", async () => {
    const site = new Site({
      passwd: "ann:s3cret\n",
      "mosquitto.conf": `password_file @/passwd\nplugin p.so\nauth_opt_pg_password s3cret\nconnection c\naddress u:s3cret@h\ntopic #
remote_username s3cret\nremote_password s3cret\n#password s3cret\nlocal_password s3cret\nremote_pasword s3cret\ns3cret\npassword=s3cret`,
    });
    for (const { all } of [
      await site.import(["--dry-run"]),
      await site.import(),
      await site.import([], "passwd"),
    ])
      expect([all.includes("s3cret"), all.includes("input_failed")]).toEqual([false, true]);
  });

  it.each([
    ["password_file @/none", /none does not exist; correct the path/],
    ["acl_file @/passwd", /passwd: ACL file, line 1: .*a line of a password file/],
    ["include_dir @/none", /none does not exist/],
    ["allow_anonymous yes", /must be true or false/],
    ["acl_fiel @/acl", /no such option; correct it if it means acl_file/],
    ["topic # both", /no connection line comes before it/],
    ["listener 70000", /a port is a number from 1 to 65535/],
    [
      "certfile @/certs/server.pem\nkeyfile @/certs/clients/dev.key",
      /the key does not belong to certs\/server.pem; give/,
    ],
    ["connection c\naddress mqtt://h\ntopic #", /an address is HOST or HOST:PORT/],
    ["connection c\naddress h\ntopic # sideways", /write it as: topic PATTERN/],
    ["connection c\naddress h\ntopic #\nbridge_cafile @/acl", /error: acl: .*certificate/],
  ])("reports an error and writes no settings file for %j", async (line, message) => {
    const site = line.includes("certs") ? await certified() : new Site(FILES);
    site.write("mosquitto.conf", `listener 1883\n${line}`);
    const { code, notes } = await site.import();
    expect(notes).toMatch(message);
    expect([code, existsSync(site.path("jangada.yaml"))]).toEqual([1, false]);
  });

  it("updates the settings file that it wrote, but not one that the user has edited", async () => {
    const site = new Site({ "mosquitto.conf": "listener 1884\nallow_anonymous true" });
    const text = (): string => readFileSync(site.path("jangada.yaml"), "utf8");
    expect((await site.import()).out).toContain("wrote");
    expect((await site.import()).out).not.toContain("wrote");
    site.write("mosquitto.conf", "listener 1885");
    expect([(await site.import()).code, /^mqtt-port: 1885$/m.test(text())]).toEqual([0, true]);
    appendFileSync(site.path("jangada.yaml"), "log-level: warn\n");
    const edited = text();
    site.write("mosquitto.conf", "listener 1886");
    expect((await site.import(["--replace"])).notes).toMatch(
      /has your changes.*would have set: mqtt-port: 1886\. /,
    );
    expect(text()).toBe(edited);
  });
});
