/** Tests that CRL files and serial numbers are read as other tools write them, or are refused with the cause. */
import "reflect-metadata";
import { webcrypto, X509Certificate } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as x509 from "@peculiar/x509";
import { expect, test } from "vitest";
import { readCrlFile } from "../../../../src/cli/certs/crl.ts";
import {
  canonicalName,
  parseSerial,
  readCertificateId,
} from "../../../../src/services/security/certificate-ids.ts";
import { ClientChains } from "../../../../src/services/security/client-chains.ts";
import { testDirectory } from "../../../support/cleanup.ts";
import { certify, root } from "../certificates.ts";
import { OpensslCa } from "./openssl-ca.ts";

function read(content: string | Buffer) {
  const file = join(testDirectory("crl"), "crl");
  writeFileSync(file, content);
  return readCrlFile(file, "the file");
}

const idOf = (pem: string | Buffer) => readCertificateId(new X509Certificate(pem).raw);

test("a CRL is read as PEM or DER, alone or among other text, in any encoding", () => {
  const ca = new OpensslCa("/O=Açme/CN=Device CA");
  const issuer = "O=Açme, CN=Device CA";
  expect(readCrlFile(ca.crl())).toEqual([{ issuer, certificates: [] }]);
  const pem = readFileSync(ca.crl(ca.issue("/CN=a")), "utf8");
  ca.run("crl -in crl.pem -outform DER -out crl.der");
  const der = readFileSync(join(ca.folder, "crl.der"));
  const list = { issuer, certificates: [{ issuer, serial: "1000" }] };
  const fromWindows = Buffer.from(`\ufeff${pem.replaceAll("\n", "\r\n")}`, "utf16le");
  for (const content of [pem, der, ca.pem + pem, ca.run("crl -in crl.pem -text"), fromWindows])
    expect(read(content)).toEqual([list]);
  for (const content of [pem + pem, Buffer.concat([der, der])]) expect(read(content)).toEqual([list, list]);

  for (const [content, cause] of [
    ["", "the file has no CRL"],
    [pem.slice(0, -30), "is cut off"],
    [pem.replace(/\n.*\n/, "\n"), "is damaged"],
    [der.subarray(0, -1), "is damaged"],
    [new X509Certificate(ca.pem).raw, "this is a certificate"],
    [readFileSync(join(ca.folder, "ca.key")), "the file has no CRL"],
  ] as const)
    expect(() => read(content)).toThrow(new RegExp(`^the file: .*${cause}`));
  expect(() => readCrlFile(join(ca.folder, "none"))).toThrow("there is no such file");
});

test("a CRL of version 2 gives its entries except those taken off hold, and an indirect one is refused", async () => {
  const signingAlgorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
  const { privateKey: signingKey } = await webcrypto.subtle.generateKey(signingAlgorithm, false, ["sign"]);
  const crlOf = async (...entries: x509.X509CrlEntryParams[]): Promise<Buffer> =>
    Buffer.from(
      (await x509.X509CrlGenerator.create({ issuer: "CN=step", signingAlgorithm, signingKey, entries }))
        .rawData,
    );
  const entries = [
    { serialNumber: "008f01", reason: x509.X509CrlReason.keyCompromise },
    { serialNumber: "02", reason: x509.X509CrlReason.removeFromCRL },
  ];
  expect(read(await crlOf(...entries))[0]?.certificates).toEqual([{ issuer: "CN=step", serial: "8F01" }]);
  const indirect = await crlOf({ serialNumber: "03", issuer: "CN=other" });
  expect(() => read(indirect)).toThrow("indirect CRL");
});

test.each(["1", "4097", "0x8f3a5c7e9b1d2f4061728394a5b6c7d8", "-129", "-0x7f3a5c7e9b1d2f4061728394"])(
  "the serial number %s is the same in a certificate and in what openssl prints of it",
  (serial) => {
    const ca = new OpensslCa("/CN=a");
    ca.run(`x509 -in ca.pem -signkey ca.key -out odd.pem -set_serial ${serial}`);
    const expected = idOf(readFileSync(join(ca.folder, "odd.pem"))).serial;
    const [inText = ""] = /Serial Number:\s+.*/.exec(ca.run("x509 -in odd.pem -noout -text")) ?? [];
    for (const printed of [ca.run("x509 -in odd.pem -noout -serial"), inText])
      expect(parseSerial(printed)).toBe(expected);
  },
);

test("a serial number is read as browsers show it, and a decimal one is refused with its hexadecimal form", () => {
  for (const text of ["00:8F:0A:1B", "\u200e00 8f 0a 1b", "8F-0A-1B", " 0x8f0a1b\n"])
    expect(parseSerial(text)).toBe("8F0A1B");
  expect(() => parseSerial(String(2n ** 127n))).toThrow(`looks decimal; give it as 0x8${"0".repeat(31)}`);
  for (const text of ["", "0x", "8F:0", "dev-17", "A".repeat(130)])
    expect(() => parseSerial(text)).toThrow("is not a serial number");
});

test("a CA's name that is too long for a revocation is shortened, stays distinct, and can be given again", async () => {
  const names = await Promise.all(
    ["a", "b"].map(async (end) => idOf((await certify(`O=${"é".repeat(200)}, CN=${end}`)).cert).issuer),
  );
  expect(new Set(names).size).toBe(2);
  for (const name of names)
    expect([canonicalName(name), Buffer.byteLength(name) <= 256]).toEqual([name, true]);
});

test("a chain consists only of CAs whose signatures lead to a listed one", async () => {
  const real = await certify("CN=middle", { by: root, isCa: true });
  const namesake = await certify("CN=middle", { by: root, isCa: true });
  const foreign = await certify("CN=middle", { by: await certify("CN=root"), isCa: true });
  const parsed = ({ cert }: { cert: string }) => new X509Certificate(cert);
  const chains = new ClientChains();
  chains.update({ listed: [root.cert], learned: [] });
  const above = async (by: typeof real, ...sent: (typeof real)[]) =>
    chains.above(parsed(await certify("CN=dev", { by })), () => sent.map(parsed), Date.now())?.map(String);
  expect(await above(foreign, foreign)).toBeUndefined();
  expect(await above(real, namesake)).toBeUndefined();
  expect(chains.known.learned).toEqual([]);
  expect(await above(real, namesake, real)).toEqual([String(parsed(real))]);
  expect(await above(real)).toEqual([String(parsed(real))]);
});
