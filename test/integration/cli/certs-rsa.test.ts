/** Tests that `jangada certs init --rsa` creates certificates for a device that supports only RSA cipher suites. */
import { spawnSync } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { quoted } from "../../../common/format.ts";
import { eventually } from "../../support/eventually.ts";
import { Admin } from "../clients/closed-node.ts";
import { askJson, mqttAt, startTlsNode } from "../tls/support.ts";
import { jangada } from "./in-process.ts";
import { emptyFolder } from "./pseudo-terminal.ts";

const RSA_ONLY = {
  maxVersion: "TLSv1.2",
  ciphers: "ECDHE-RSA-AES128-GCM-SHA256",
  sigalgs: "RSA+SHA256",
} as const;

async function nodeAfter(...commands: string[]) {
  const folder = emptyFolder();
  const at = (file: string): string => join(folder, file);
  const certs = (line: string) => jangada(`certs --dir ${quoted(folder)} ${line}`, {});
  for (const command of commands) await certs(command);
  const node = await startTlsNode({
    tlsCert: at("server.pem"),
    tlsKey: at("server.key"),
    tlsClientCa: at("ca.pem"),
  });
  onTestFinished(node.close);
  return { ...node, at, certs, read: (file: string): string => readFileSync(at(file), "utf8") };
}

it("after certs init --rsa, an RSA-only device authenticates with its certificate, and later keys are RSA too", async () => {
  const { node, mqtts, https, at, certs, read } = await nodeAfter("init --rsa", "client dev-1");
  await Admin.close(`http://${node.http}`);
  const device = {
    ...RSA_ONLY,
    ca: read("ca.pem"),
    cert: read("clients/dev-1.pem"),
    key: read("clients/dev-1.key"),
  };
  expect(await askJson(https, "/login", device)).toMatchObject({ user: "dev-1" });
  expect((await mqttAt(`mqtts://${mqtts}`, device)).connected).toBe(true);

  rmSync(at("server.key"));
  await certs("renew");
  const ca = new X509Certificate(read("ca.pem"));
  for (const file of ["ca.pem", "server.pem", "clients/dev-1.pem"]) {
    const certificate = new X509Certificate(read(file));
    expect(certificate.publicKey.asymmetricKeyDetails?.modulusLength, file).toBe(2_048);
    expect(certificate.verify(ca.publicKey), file).toBe(true);
  }
  if (spawnSync("openssl", ["version"]).error) return;
  const verify = ["verify", "-x509_strict", "-check_ss_sig", "-CAfile", at("ca.pem"), "-purpose"];
  expect(spawnSync("openssl", [...verify, "sslserver", at("server.pem")]).status).toBe(0);
  expect(spawnSync("openssl", [...verify, "sslclient", at("clients/dev-1.pem")]).status).toBe(0);
});

it("without --rsa, an RSA-only device fails the handshake and the node's log names the remedy", async () => {
  const { https, lines, read } = await nodeAfter("init");
  await expect(askJson(https, "/login", { ...RSA_ONLY, ca: read("ca.pem") })).rejects.toThrow(
    "handshake failure",
  );
  await eventually(() => expect(JSON.stringify(lines)).toContain("certs init --rsa"));
});
