/** Tests the mosquitto import against a running node: what it adds, what it keeps, and how it reports a bridge that cannot connect. */
import { readFileSync, rmSync } from "node:fs";
import { expect, it, onTestFinished } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { jangada } from "../cli/in-process.ts";
import { clientOf, mosquittoOr, OWN_ACCOUNT, Site, startMosquitto } from "./support.ts";

async function nodeOf(site: Site, more: Parameters<typeof startTestNode>[0] = {}) {
  const node: TestNode = await startTestNode({ dataDir: site.path("data"), ...more });
  onTestFinished(() => node.stop());
  const admin = async (line: string): Promise<string> =>
    (await jangada(line, { JANGADA_DATA_DIR: node.dataDir })).out;
  return { node, admin };
}

it("a second mosquitto import disconnects no client, and keeps a password that was changed on the node", async ({
  skip,
}) => {
  mosquittoOr(skip);
  const site = new Site({ "mosquitto.conf": "listener 1883\npassword_file @/passwd\n" });
  site.addUsers({ ann: "one", bob: "two" });
  const { node, admin } = await nodeOf(site);
  expect((await site.import(["--dry-run"])).out).toContain("would import 2 users and 3 grants");
  expect((await site.import()).out).toMatch(/\nimported 2 users and 3 grants\n.*--groups @admins/);
  const ann = await clientOf({ port: node.mqttPort, username: "ann", password: "one" });
  const bob = { port: node.mqttPort, username: "bob", password: (await admin("user passwd bob")).trim() };
  const rules = await admin("access export");
  const again = await site.import();
  expect(again.all).toMatch(/nothing to change.*another password for "bob", which stays/s);
  expect(await admin("access export")).toBe(rules);
  await clientOf(bob);
  await site.import(["--replace"]);
  await clientOf({ ...bob, password: "two" });
  await ann.publishAsync("still/here", "", { qos: 1 });
  expect(ann.connected).toBe(true);
});

it("a second mosquitto import adds new users and grants, but restores removed ones only with --replace", async ({
  skip,
}) => {
  mosquittoOr(skip);
  const acl = "user ann\ntopic read a/#\ntopic write door\nuser bob\ntopic read b/#\n";
  const site = new Site({ "mosquitto.conf": "listener 1883\npassword_file @/passwd\nacl_file @/acl\n", acl });
  site.addUsers({ ann: "one", bob: "two" });
  const { admin } = await nodeOf(site);
  await site.import();
  await admin("revoke ann write door");
  await admin("user rm bob");
  site.addUsers({ eve: "three" }, "more");
  site.write("passwd", ["passwd", "more"].map((name) => readFileSync(site.path(name), "utf8")).join(""));
  site.write("acl", `${acl}topic read c/#\nuser ann\ntopic read window\n`);
  const again = await site.import();
  const rules = await admin("access export");
  expect(rules).toMatch(/eve.*window/s);
  expect(rules).not.toMatch(/door|\bbob\b/);
  expect(again.notes).toMatch(/"user bob", "grant ann write door".*--replace/);
  rmSync(site.path("jangada.yaml.imported"));
  expect((await site.import()).notes).toContain('"grant ann write door"');
  const withoutRecord = await admin("access export");
  expect(withoutRecord).toContain("b/#");
  expect(withoutRecord).not.toContain("door");
  await site.import(["--replace"]);
  expect(await admin("access export")).toMatch(/\bbob\b.*door/s);
});

it("an import into a trial cluster keeps nothing from being imported into another", async ({ skip }) => {
  mosquittoOr(skip);
  const acl = "user ann\ntopic read a/#\n";
  const site = new Site({ "mosquitto.conf": "listener 1883\npassword_file @/passwd\nacl_file @/acl\n", acl });
  site.addUsers({ root: "one", ann: "two" });
  await nodeOf(site);
  const { node, admin } = await nodeOf(site, { dataDir: site.path("real") });
  await admin("user add root");
  const importIntoBoth = async (): Promise<string> => {
    await site.import();
    await site.import(["--data-dir", node.dataDir]);
    return admin("access export");
  };
  expect(await importIntoBoth()).toContain("a/#");
  await clientOf({ port: node.mqttPort, username: "ann", password: "two" });
  await admin("revoke ann read a/#");
  site.write("acl", `${acl}topic read window\n`);
  const rules = await importIntoBoth();
  expect(rules).toContain("window");
  expect(rules).not.toContain("a/#");
});

it.for([
  ["release 1.2.0 wrote", (entries: string[]): object => entries],
  ["has the cluster's id from before a restore", (entries: string[]): object => ({ "0123abcd": entries })],
] as const)("a removed user stays removed with a record that %s", async ([, recordOf], { skip }) => {
  mosquittoOr(skip);
  const site = new Site({ "mosquitto.conf": "listener 1883\npassword_file @/passwd\n" });
  site.addUsers({ ann: "one", bob: "two" });
  const { admin } = await nodeOf(site);
  await site.import();
  const record: Record<string, string[]> = JSON.parse(
    readFileSync(site.path("jangada.yaml.imported"), "utf8"),
  );
  site.write("jangada.yaml.imported", JSON.stringify(recordOf(Object.values(record).flat())));
  await admin("user passwd ann");
  await admin("user rm bob");
  // The second import reads the record that the first has rewritten.
  for (let round = 0; round < 2; round++) expect((await site.import()).notes).toContain('"user bob"');
  expect(await admin("user ls")).not.toContain("bob");
});

it("importing a certificate-only setup adds an administrator and turns on authentication", async () => {
  const site = new Site({
    "mosquitto.conf": `acl_file @/acl\nlistener 8883 127.0.0.1\ncafile @/certs/ca.pem\ncertfile @/certs/server.pem
keyfile @/certs/server.key\nrequire_certificate true\nuse_identity_as_username true\n`,
    acl: "pattern write devices/%u/#\n",
  });
  await site.certify("dev");
  const file = (name: string): string => site.path(`certs/${name}`);
  const tls = { tlsCert: file("server.pem"), tlsKey: file("server.key"), tlsClientCa: file("ca.pem") };
  const { node, admin } = await nodeOf(site, { ...tls, mqttsPort: 0, httpsPort: 0 });
  expect((await site.import()).out).toContain("added the administrator jangada-admin");
  expect(await admin("user ls")).toMatch(/^jangada-admin\t.*@admins\n$/);
  const [ca, cert, key] = ["ca.pem", "clients/dev.pem", "clients/dev.key"].map((name) =>
    readFileSync(file(name), "utf8"),
  ) as [string, string, string];
  const secure = {
    protocol: "mqtts",
    port: Number(node.node.tls?.mqtts?.split(":")[1]),
    ca,
    protocolVersion: 5,
  } as const;
  const device = await clientOf({ ...secure, cert, key });
  await device.publishAsync("devices/dev/a", "", { qos: 1 });
  await expect(device.publishAsync("devices/other/a", "", { qos: 1 })).rejects.toThrow(/Not authorized/);
  await expect(clientOf(secure)).rejects.toThrow(/Not authorized/);
  expect((await site.import()).out).toContain("nothing to change");
});

it("the import reports why a bridge is down, and --replace applies the corrected settings", async ({
  skip,
}) => {
  const program = mosquittoOr(skip);
  const port = await freePort(2);
  const [site, other] = [new Site(), new Site()];
  for (const one of [site, other]) await one.certify();
  site.addUsers({ site: "s3cret" }, "hub-passwd");
  site.write(
    "hub.conf",
    `${OWN_ACCOUNT}\npassword_file @/hub-passwd\nlistener ${port} 127.0.0.1\ncafile @/certs/ca.pem\ncertfile @/certs/server.pem\nkeyfile @/certs/server.key\n`,
  );
  await startMosquitto(program, site.path("hub.conf"), port);
  await nodeOf(site);
  const bridge = (name: string, { at = port, password = "s3cret", ca = site }): string =>
    `connection ${name}\naddress 127.0.0.1:${at}\ntopic ${name}/# both 1\nremote_username site\nremote_password ${password}\nbridge_cafile ${ca.path("certs/ca.pem")}\n`;
  site.write(
    "mosquitto.conf",
    bridge("a", { at: port + 1 }) + bridge("b", { password: "s3cret?" }) + bridge("c", { ca: other }),
  );
  const { notes, all } = await site.import();
  expect(notes).toMatch(/the bridge a is down, .*(refused|listens).*--replace/i);
  expect(notes).toMatch(/the bridge b is down, .*(password|login)/);
  expect(notes).toMatch(/the bridge c is down, .*(certificate|CA)/);
  expect(all).not.toContain("s3cret");
  site.write("mosquitto.conf", bridge("a", {}) + bridge("b", {}) + bridge("c", {}));
  expect((await site.import()).notes).toMatch(
    /consumer a stays, though it differs from mosquitto.conf:1 in to;/,
  );
  expect((await site.import(["--replace"])).out.match(/is connected/g)).toHaveLength(3);
});

it("an imported bridge stays paused while mosquitto runs, and does not queue the imported retained messages", async ({
  skip,
}) => {
  const program = mosquittoOr(skip);
  const port = await freePort(2);
  const site = new Site({
    "mosquitto.conf": `${OWN_ACCOUNT}\npid_file @/pid\nlistener ${port} 127.0.0.1\nallow_anonymous true\nconnection hub\naddress 127.0.0.1:${port + 1}\ntopic # out 1\n`,
  });
  await startMosquitto(program, site.path("mosquitto.conf"), port);
  const { node } = await nodeOf(site);
  expect((await site.import()).out).toMatch(/made the bridge hub to \S+ paused\n/);
  await (await clientOf({ port })).publishAsync("lamp", "on", { qos: 1, retain: true });
  expect((await site.import(["--from", `mqtt://127.0.0.1:${port}`])).out).toContain(
    "brought 1 retained message",
  );
  expect(await (await fetch(`${node.url}/consumers/hub`)).json()).toMatchObject({ paused: true, lag: 0 });
});
