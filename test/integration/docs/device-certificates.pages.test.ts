/** Tests the HAProxy configuration for device certificates in docs/operations/deploying.md, if HAProxy is installed. */
import { execFileSync } from "node:child_process";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import mqtt from "mqtt";
import { afterEach, expect, it } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { findProgram } from "../../../load/lib/paths.ts";
import {
  accepts,
  freePort,
  removeDirectory,
  temporaryDirectory,
  waitUntil,
} from "../../../load/lib/support.ts";
import { readText } from "../../tidy/source.ts";
import { Terminal } from "./terminal.ts";

const PATIENCE_MS = 30_000;
const NEW_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"];

const directory = temporaryDirectory("certificates");
const at = (name: string): string => join(directory, name);

/** Creates `NAME.key` and `NAME.pem`, signed by `issuer`, or self-signed if that is null. */
function certify(name: string, issuer: string | null): void {
  const signed = issuer === null ? [] : ["-CA", at(`${issuer}.pem`), "-CAkey", at(`${issuer}.key`)];
  const subject = ["-subj", `/CN=${name}`, "-addext", "subjectAltName=IP:127.0.0.1"];
  const files = ["-keyout", at(`${name}.key`), "-out", at(`${name}.pem`)];
  execFileSync("openssl", ["req", "-x509", ...NEW_KEY, ...signed, ...subject, ...files], { stdio: "ignore" });
}

let terminal: Terminal | undefined;
let balancer: Child | undefined;
afterEach(async () => {
  await balancer?.stop("SIGTERM");
  await terminal?.close();
  removeDirectory(directory);
});

it("HAProxy accepts a device certificate from its CA, and refuses a self-signed one", {
  timeout: 120_000,
}, async (context) => {
  for (const program of ["haproxy", "openssl"])
    if (findProgram(program) === null) context.skip(`${program} is not installed here`);
  terminal = await Terminal.open();
  await terminal.type(["npx jangada serve"]);
  certify("devices-ca", null);
  for (const name of ["broker", "device"]) certify(name, "devices-ca");
  certify("stranger", null);
  // HAProxy needs the certificate and the key in one file.
  appendFileSync(at("broker.pem"), readFileSync(at("broker.key")));

  const frontend =
    /```\n(frontend mqtts[\s\S]*?)```/.exec(readText("docs/operations/deploying.md"))?.[1] ?? "";
  const port = await freePort();
  const settings = frontend
    .replace("bind :8883", `bind 127.0.0.1:${port}`)
    .replaceAll("/etc/haproxy/", `${directory}/`);
  const backend = `backend mqtt_nodes\n  mode tcp\n  timeout server 24h\n  server node1 127.0.0.1:${terminal.ports.mqtt}\n`;
  writeFileSync(at("haproxy.cfg"), `defaults\n  timeout connect 1s\n${settings}${backend}`);
  balancer = await Child.start("haproxy", ["-db", "-f", at("haproxy.cfg")]);
  expect(await waitUntil(() => accepts(port), PATIENCE_MS), balancer.tail).toBe(true);

  const connect = (name: string): Promise<unknown> => {
    const [key, cert] = [readFileSync(at(`${name}.key`)), readFileSync(at(`${name}.pem`))];
    const options = { ca: readFileSync(at("devices-ca.pem")), key, cert, reconnectPeriod: 0 };
    return mqtt
      .connectAsync(`mqtts://127.0.0.1:${port}`, options, false)
      .then((client) => client.endAsync(true));
  };
  await connect("device");
  await expect(connect("stranger")).rejects.toThrow();
});
