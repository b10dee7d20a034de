import { createPrivateKey, generateKeyPairSync, X509Certificate } from "node:crypto";
import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import {
  authoritiesOf,
  pairOf,
  readCertificatePair,
  type TlsFile,
} from "../../../src/services/security/certificate-files.ts";
import { loadCertificate } from "../../../src/services/security/served-certificate.ts";
import { eventually } from "../../support/eventually.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { certify, DAY_MS, middle, type Pair, root, server } from "./certificates.ts";
import { type Line, loggerInto } from "./support.ts";

const file = (content: string | Buffer): TlsFile => ({ place: "file", bytes: Buffer.from(content) });
const { cert, key } = server;
const keyObject = createPrivateKey(key);
const locked = { cipher: "aes-128-cbc", passphrase: "secret" };
const weak = await certify("CN=weak", { by: root, keys: generateKeyPairSync("rsa", { modulusLength: 512 }) });
const folder = mkdtempSync(join(tmpdir(), "jangada-tls-"));
afterAll(() => rmSync(folder, { recursive: true }));

test.each<[string, (text: string) => string | Buffer]>([
  ["CRLF and a BOM", (text) => `\ufeff${text.replaceAll("\n", "\r\n")}`],
  ["UTF-16", (text) => Buffer.from(`\ufeff${text}`, "utf16le")],
  ["indentation and comments", (text) => `Bag Attributes\n${text.replace(/^/gm, "  ")}`],
  ["no line break between blocks", (text) => text.replaceAll("-\n-", "--").trim()],
])("a combined PEM file in the wrong order is read with %s", (_name, written) => {
  const all = file(written(root.cert + key + middle.cert + cert + cert));
  const names = ["127.0.0.1", "*.broker.test"];
  expect(pairOf(all, all)).toMatchObject({ cert: cert + middle.cert + root.cert, key, names });
});

test.each(["pkcs8", "sec1"] as const)("a DER certificate with a %s key is read", (type) => {
  const der = keyObject.export({ type, format: "der" });
  expect(pairOf(file(new X509Certificate(cert).raw), file(der))).toMatchObject({ cert });
});

test.each<[string, string | Buffer, string | Buffer]>([
  ["does not belong", cert, root.key],
  ["the key goes to --tls-key", key, cert],
  ["no readable private key", cert, cert],
  ["has no certificate", "", key],
  ["cut off", cert + middle.cert.slice(0, 200), key],
  ["damaged", cert.replace("MII", "AAA"), key],
  ["signing request", cert.replaceAll("CERTIFICATE", "CERTIFICATE REQUEST"), key],
  ["openssl pkcs12", Buffer.from("3082041202010330", "hex"), key],
  ["passphrase", cert, keyObject.export({ type: "pkcs8", format: "pem", ...locked })],
  ["passphrase", cert, keyObject.export({ type: "sec1", format: "pem", ...locked })],
  ["passphrase", cert, keyObject.export({ type: "pkcs8", format: "der", ...locked })],
  ["2048 bits", weak.cert, weak.key],
])("an unusable certificate or key is refused with: %s", (reason, certBytes, keyBytes) => {
  expect(() => pairOf(file(certBytes), file(keyBytes))).toThrow(reason);
});

test("a missing file, a folder and a client CA without a CA certificate are refused", async () => {
  await expect(readCertificatePair(join(folder, "none"), null)).rejects.toThrow(/--tls-cert.*no such file/);
  await expect(readCertificatePair(folder, null)).rejects.toThrow("a folder");
  expect(() => authoritiesOf(file(cert))).toThrow("no certificate of an authority");
});

test("the certificate watcher picks up replaced files, keeps the last valid certificate, and warns before expiry", async () => {
  const mount = (name: string, pair: Pair): void => {
    mkdirSync(join(folder, name));
    for (const part of ["cert", "key"] as const) writeFileSync(join(folder, name, part), pair[part]);
    symlinkSync(name, join(folder, "next"));
    renameSync(join(folder, "next"), join(folder, "..data"));
  };
  mount("first", server);
  const [tlsCert, tlsKey] = [join(folder, "..data/cert"), join(folder, "..data/key")];
  const clock = new ManualClock(Date.now());
  const lines: Line[] = [];
  const served = await loadCertificate({
    tlsCert,
    tlsKey,
    tlsClientCa: null,
    clock,
    logger: loggerInto(lines),
  });
  const taken: string[] = [];
  served.watch(() => taken.push(...served.pair().names));
  const logs = (text: string): Promise<void> =>
    eventually(() => {
      if (!JSON.stringify(lines).includes(text)) clock.advance(limits.certificateLookMs);
      expect(JSON.stringify(lines)).toContain(text);
    });
  clock.advance(2_000);
  expect(clock.nextTimerMs).toBe(limits.certificateRestMs);
  mount("b", await certify("CN=second"));
  await eventually(() => expect(clock.nextTimerMs).toBe(limits.certificateLookMs));
  await logs("second");
  const third = await certify("CN=third");
  writeFileSync(tlsKey, third.key);
  await logs("does not belong");
  writeFileSync(tlsCert, third.cert);
  await logs("third");
  mount("d", await certify("CN=expired", { days: [-9, -1] }));
  await logs("has expired");
  clock.jump(80 * DAY_MS);
  await logs("expires soon");
  expect(taken).toEqual(["second", "third"]);
  expect(lines.map(({ level }) => level)).toEqual([30, 50, 30, 50, 40]);
});

test("reload() rereads the certificate files at once, and reports changes and failures", async () => {
  const [tlsCert, tlsClientCa] = [join(folder, "reloaded.pem"), join(folder, "reloaded-ca.pem")];
  writeFileSync(tlsCert, cert + key);
  writeFileSync(tlsClientCa, root.cert);
  const clock = new ManualClock(Date.now());
  const served = await loadCertificate({ tlsCert, tlsKey: null, tlsClientCa, clock, logger: loggerInto([]) });
  expect(await served.reload()).toEqual({ changed: false, failures: [] });
  const next = await certify("CN=next");
  writeFileSync(tlsCert, next.cert + next.key);
  writeFileSync(tlsClientCa, "");
  expect(await served.reload()).toEqual({
    changed: true,
    failures: [expect.stringMatching(/--tls-client-ca.*no certificate/)],
  });
  expect(served.material()).toEqual({ cert: next.cert, key: next.key, ca: [root.cert] });
});
