/** Tests `jangada certs`. Node's OpenSSL verifies the certificates, and so does the `openssl` program if it is installed. */
import { spawnSync } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { copyFileSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, expect, it } from "vitest";
import { quoted } from "../../../common/format.ts";
import { jangada, type Said } from "./in-process.ts";
import { emptyFolder } from "./pseudo-terminal.ts";

const NAMES = "Broker.Example., *.açaí.example,node_1,192.0.2.7,[2001:DB8::1],::ffff:192.0.2.8,::1";
let folder: string;

const certs = (line: string): Promise<Said> => jangada(`certs --dir ${quoted(folder)} ${line}`, {});
const textOf = (file: string): string => readFileSync(join(folder, file), "utf8");
const read = (file: string): X509Certificate => new X509Certificate(textOf(file));

beforeEach(async () => {
  folder = join(emptyFolder(), "new folder");
  await certs(`init --names '${NAMES}' --days 823`);
  await certs("client dev-1 --groups @devices,site");
});

it("the server certificate covers the given hosts, wildcards and addresses, within Apple's validity limit", () => {
  const server = read("server.pem");
  for (const host of ["broker.example", "a.xn--aa-4iaz.example", "node_1"])
    expect(server.checkHost(host, { subject: "never" }), host).toBeDefined();
  for (const ip of ["192.0.2.7", "2001:db8::1", "::ffff:192.0.2.8", "::1"])
    expect(server.checkIP(ip)).toBe(ip);
  expect(server.checkHost("localhost")).toBeUndefined();
  expect(Date.parse(server.validTo) - Date.parse(server.validFrom)).toBeLessThan(825 * 86_400_000);
  for (const key of ["ca.key", "server.key", "clients/dev-1.key"])
    expect(statSync(join(folder, key)).mode & 0o777).toBe(0o600);
});

it("each certificate passes strict verification, and only for its own purpose", (context) => {
  if (spawnSync("openssl", ["version"]).error) context.skip("openssl is not installed here");
  const verify = "verify -x509_strict -check_ss_sig -auth_level 3 -CAfile ca.pem -purpose".split(" ");
  const purposesOf = (file: string): string[] =>
    ["sslserver", "sslclient"].filter(
      (one) => spawnSync("openssl", [...verify, one, file], { cwd: folder }).status === 0,
    );
  expect(purposesOf("server.pem")).toEqual(["sslserver"]);
  expect(purposesOf("clients/dev-1.pem")).toEqual(["sslclient"]);
});

it("certs renew keeps the CA, key and names, unless the key was deleted or --names is given", async () => {
  const [old, ca, key] = [read("server.pem"), read("ca.pem"), textOf("server.key")];
  writeFileSync(join(folder, "ca.key"), `\ufeff${textOf("ca.key").replaceAll("\n", "\r\n")}`, "utf16le");
  await certs("renew");
  const renewed = read("server.pem");
  expect(renewed.serialNumber).not.toBe(old.serialNumber);
  expect([renewed.subjectAltName, textOf("server.key"), renewed.verify(ca.publicKey)]).toEqual([
    old.subjectAltName,
    key,
    true,
  ]);
  rmSync(join(folder, "server.key"));
  await certs("renew --names other.example");
  expect(read("server.pem").subjectAltName).toBe("DNS:other.example");
  expect(textOf("server.key")).not.toBe(key);
  expect((await certs("renew dev-1 --days 36500")).notes).toContain("ends early");
  expect(read("clients/dev-1.pem")).toMatchObject({
    subject: "O=devices\nO=site\nCN=dev-1",
    validTo: ca.validTo,
  });
});

it.each([
  ["../ca", "%2E.%2Fca"],
  ["a,O=admins", "a%2CO%3Dadmins"],
  ["#0c0161", "%230c0161"],
  ['"a\\41" $x', "%22a%5C41%22%20%24x"],
  ["-rf", "%2Drf"],
  ["joão@例.jp", "joão@例.jp"],
  ["🥥", "%F0%9F%A5%A5"],
])(
  "the client name %s becomes the certificate's literal common name, and its files stay inside the folder",
  async (name, file) => {
    await certs(`client -- ${quoted(name)}`);
    await certs(`renew -- ${quoted(name)}`);
    expect({ ...read(`clients/${file}.pem`).toLegacyObject().subject }).toEqual({ CN: name });
    expect(readdirSync(folder).sort()).toEqual([
      "ca.key",
      "ca.pem",
      "clients",
      "replaced",
      "server.key",
      "server.pem",
    ]);
  },
);

it("repeating init or client succeeds and keeps the files, unless the certificate would differ", async () => {
  const files = (): string[] => ["ca.pem", "server.pem", "server.key", "clients/dev-1.pem"].map(textOf);
  const before = files();
  const init = `init --names '${NAMES}' --days 823`;
  for (const line of [init, "client dev-1 --groups site,devices"])
    expect((await certs(line)).notes, line).toContain("nothing was changed");
  for (const line of [
    `${init} --rsa`,
    `init --names '${NAMES}'`,
    "client dev-1 --groups devices,site --days 9",
  ])
    await expect(certs(line), line).rejects.toThrow("is not overwritten");
  expect(files()).toEqual(before);
  copyFileSync(join(folder, "server.key"), join(folder, "clients/dev-1.key"));
  await expect(certs("client dev-1 --groups site,devices")).rejects.toThrow("is not overwritten");
});

it("an invalid command fails with the cause and remedy, and changes no file", async () => {
  const files = (): string[] =>
    ["ca", "server", "clients/dev-1"].map((stem) => textOf(`${stem}.pem`) + textOf(`${stem}.key`));
  const before = files();
  for (const [line, message] of Object.entries({
    init: "ca.pem exists and is not overwritten; jangada certs renew",
    "client dev-1": "exists and is not overwritten",
    "client a --groups admins": "cannot confer @admins",
    "client 'a\x1b[2J'": '"a\\u001b[2J" cannot be',
    [`client ${"a".repeat(65)}`]: "1 to 64",
    "renew dev-2": "make it with jangada certs client",
    "renew dev-1 --names a": "--names for the server",
    "renew --days 824": "Apple",
    "renew --names ,": "at least one",
    "renew --names 0.0.0.0": "to listen on",
    "renew --names *.local": "wildcard",
    "renew --names a*.b.example": "wildcard",
    "renew --names a.example:8883": "leave out",
    "renew --names a.example/mqtt": "leave out",
    "renew --names 192.168.1": "not a host name",
  }))
    await expect(certs(line), line).rejects.toThrow(message);
  expect(files()).toEqual(before);
  copyFileSync(join(folder, "server.key"), join(folder, "ca.key"));
  await expect(certs("renew")).rejects.toThrow("is not the key of");
  rmSync(join(folder, "ca.pem"));
  await expect(certs("client b")).rejects.toThrow("ca.pem is missing");
  await expect(certs("init")).rejects.toThrow("ca.key exists");
});
