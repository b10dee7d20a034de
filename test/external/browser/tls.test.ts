/** Runs the commands of docs/security/tls.md with real clients, changing only the ports. Each test builds on the previous. */
import { execFile } from "node:child_process";
import { symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, it } from "vitest";
import { quoted } from "../../../common/format.ts";
import { Child } from "../../../load/lib/children.ts";
import { freePort, removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { PROGRAM } from "../../integration/cli/support.ts";
import { commandsOf } from "../../integration/docs/doc-commands.ts";
import { readText } from "../../tidy/source.ts";
import { browserForTest } from "./support.ts";

const cwd = temporaryDirectory("tls-page");
const nodes: Child[] = [];
const env: Record<string, string> = { JANGADA_MQTT_PORT: "0", JANGADA_HTTP_PORT: "0" };
let manual = readText("docs/security/tls.md").replaceAll(
  "npx jangada",
  `${quoted(process.execPath)} ${quoted(PROGRAM)}`,
);
let exported = "";
let password = "";
let origin = "";

beforeAll(async () => {
  for (const port of [7001, 7002, 7003, 8443, 8444, 8445, 8883, 8884, 8885]) {
    const free = String(await freePort());
    manual = manual.replace(new RegExp(`(?<=[ :])${port}\\b`, "g"), free);
    if (port === 8443) env["JANGADA_HTTPS_PORT"] = free;
    if (port === 8883) env["JANGADA_MQTTS_PORT"] = free;
  }
  origin = `https://localhost:${env["JANGADA_HTTPS_PORT"]}`;
  symlinkSync(resolve("node_modules"), join(cwd, "node_modules"));
});

afterAll(async () => {
  await Promise.all(nodes.map((node) => node.stop("SIGKILL")));
  removeDirectory(cwd);
});

async function shell(line: string, home = cwd): Promise<string> {
  const options = { cwd, env: { ...env, PATH: process.env["PATH"], HOME: home }, timeout: 60_000 };
  return (await promisify(execFile)("sh", ["-ec", `${exported}\n${line}`], options)).stdout;
}

async function follow(section: string): Promise<string> {
  const starts: Promise<unknown>[] = [];
  let output = "";
  for (const line of commandsOf(manual, section)) {
    if (line.startsWith("export ")) exported = line;
    else if (line.endsWith("&")) {
      const node = await Child.start("sh", ["-c", `${exported}\nexec ${line.slice(0, -1)}`], { cwd, env });
      nodes.push(node);
      starts.push(node.waitForLine((said) => said.includes('"msg":"ready"') || undefined, 60_000, "ready"));
    } else {
      await Promise.all(starts);
      output += await shell(line);
    }
  }
  return output;
}

it("a node with TLS delivers a message", async () => {
  expect(await follow("One node with TLS")).toMatch(/\nhello\n$/);
});

it("jangada, mosquitto_pub, curl, paho and MQTT.js can all log in with a client certificate", async () => {
  [password = ""] = (await follow("Client certificates (mTLS)")).split("\n");
  await follow("Connecting");
  const code = (language: string): string => manual.split(`\`\`\`${language}\n`)[1]?.split("```")[0] ?? "";
  writeFileSync(join(cwd, "device.py"), code("python"));
  writeFileSync(join(cwd, "device.mjs"), code("js"));
  writeFileSync(join(cwd, "wss.mjs"), code("js").replace(/mqtts:[^"]+/, /wss:[^`]+/.exec(manual)?.[0] ?? ""));
  // Use the real home directory, because paho may be installed there.
  await shell("python3 device.py; node device.mjs; node wss.mjs", process.env["HOME"]);
  const curl = `curl --cacert certs/ca.pem '${origin}/topic/messages?topic=devices/dev-17/by'`;
  expect(JSON.parse(await shell(curl)).code).toBe("login_required");
  const history = await shell(`${curl} --cert certs/clients/dev-17.pem --key certs/clients/dev-17.key`);
  expect(JSON.parse(history).messages).toMatchObject(
    ["jangada", "mosquitto", "curl", "paho", "MQTT.js", "MQTT.js"].map((payload) => ({ payload })),
  );
});

it("Chromium rejects the node's certificate until the CA is in its NSS store, and then HTTPS, SSE and WSS work", async () => {
  const stranger = await browserForTest({ PATH: process.env["PATH"], HOME: cwd });
  await expect((await stranger.newPage()).goto(origin)).rejects.toThrow("ERR_CERT_AUTHORITY_INVALID");
  await stranger.close();

  await follow("Browsers");
  const browser = await browserForTest({ PATH: process.env["PATH"], HOME: cwd });
  const page = await browser.newPage();
  await page.goto(origin);
  await page.locator("input[autocomplete=username]").fill("admin");
  await page.locator("input[type=password]").fill(password);
  await page.keyboard.press("Enter");
  await expect.poll(() => browser.cookies(), { timeout: 30_000 }).toMatchObject([{ secure: true }]);
  const heard = await page.evaluate(`Promise.all([
    new Promise((done) => { new EventSource("/topic/stream?topic=room/1&from=earliest").onmessage = ({ data }) => done(data); }),
    new Promise((done) => { new WebSocket("wss://" + location.host + "/mqtt", "mqtt").onopen = ({ target }) => done(target.protocol); }),
  ])`);
  expect(heard).toEqual([expect.stringContaining("hello"), "mqtt"]);
});

it("after a renewal, the node serves the new certificate, and `jangada doctor` accepts it", async () => {
  await follow("Renewing certificates");
  await expect
    .poll(() => follow("The TLS handshake fails"), { timeout: 60_000 })
    .toMatch(
      /ok {2}the certificate is for localhost, 127.0.0.1, broker.example\n.*trusted here.*ok {2}node 1 runs at https/s,
    );
});

it("revoking a device locks out curl and mosquitto_pub with its old files, and its replacement gets in", async () => {
  await shell("mkdir lost && cp -r certs lost");
  expect(await follow("Revoking a certificate")).toMatch(
    /^(revoked the certificate \w+ from CN=Jangada CA \w+\n){2}/,
  );
  const files = "--cert certs/clients/dev-17.pem --key certs/clients/dev-17.key";
  expect(await shell(`cd lost; curl --cacert certs/ca.pem ${files} ${origin}/login`)).toContain(
    "was revoked",
  );
  const publish = `mosquitto_pub --cafile certs/ca.pem ${files} -h localhost -p ${env["JANGADA_MQTTS_PORT"]} -t devices/dev-17/by -m x`;
  await expect(shell(`cd lost; ${publish}`)).rejects.toThrow("Refused");
  await shell(publish);
});

it("fewer than ten commands start a three-node cluster with TLS and deliver a message", async () => {
  await nodes.pop()?.stop("SIGTERM");
  expect(commandsOf(manual, "A three-node cluster with TLS").length).toBeLessThan(10);
  expect(await follow("A three-node cluster with TLS")).toBe("hello\n");
  expect(nodes).toHaveLength(3);
});
