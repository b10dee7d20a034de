/** Tests which certificates `jangada certs revoke` selects, how revocations are listed and undone, and what lasts. */
import { X509Certificate } from "node:crypto";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { quoted } from "../../../../common/format.ts";
import { ANONYMOUS_IDENTITY } from "../../../../src/base/access/model.ts";
import { systemClock } from "../../../../src/base/runtime/clock.ts";
import { Tickets } from "../../../../src/services/security/tickets.ts";
import { testDirectory } from "../../../support/cleanup.ts";
import { brokerOf } from "../../../support/node-broker.ts";
import { everyOf } from "../../../unit/state-machine/delay-script.ts";
import { dismissal, NOT_AUTHORIZED } from "../../access/login-stage.ts";
import { adminOf, bearer, signed } from "../../access/revocation-stage.ts";
import { jangada } from "../../cli/in-process.ts";
import { started } from "../../edges/stage.ts";
import { ask } from "../../http/access/closed-host.ts";
import { certify, type Pair, root } from "../certificates.ts";
import { OpensslCa } from "./openssl-ca.ts";
import { device, REVOKED, stage, tlsSettings, verdict } from "./stage.ts";

const LONG = { timeout: 60_000 };
const serialOf = ({ cert }: Pair): string => new X509Certificate(cert).serialNumber;

function fileWith(...parts: readonly (string | Buffer)[]): string {
  const file = join(testDirectory("file"), "file");
  writeFileSync(file, Buffer.concat(parts.map((part) => Buffer.from(part))));
  return quoted(file);
}

test(
  "a short serial number needs its CA, and another CA's certificate with that number keeps working",
  LONG,
  async () => {
    const [acme, other] = [new OpensslCa("/O=Açme, Inc./CN=Device CA"), new OpensslCa("/CN=Other CA")];
    const [lost, kept] = [acme.issue("/CN=a"), other.issue("/CN=b")];
    const { node, run } = await stage(acme.pem + other.pem);
    expect(lost.serial).toBe(kept.serial);
    await device(node, lost);
    for (const [flags, remedy] of [
      ["--serial 1000", "give the issuer too"],
      ["--serial 1000 --issuer 'Device CA'", "there is no such file"],
      ["--serial 1000 --issuer 'CN=Device CA,O=Açme, Inc.'", 'is named "O=Açme, Inc., CN=Device CA"'],
      [`--serial 1000 --issuer ${fileWith(acme.pem, other.pem)}`, "several CAs; give one of their names"],
      [`--serial 1000 --issuer ${quoted(lost.file)}`, "give it as --file"],
      ["--serial dev-17", "is not a serial number"],
      [`--file ${quoted(acme.file)}`, "take it out of --tls-client-ca"],
      [`--file ${quoted(acme.crl())}`, "give it as --crl"],
      [`--crl ${quoted(lost.file)}`, "certs revoke --file"],
      ["", "needs one of CLIENT, --serial, --file and --crl"],
      ["dev-17 --serial 1000", "needs one of"],
      ["dev-17", "is missing"],
    ])
      await expect(run(`certs revoke ${flags}`)).rejects.toThrow(remedy);
    expect((await run("certs revoked")).out).toBe("");

    const printed = acme.run("x509 -noout -issuer -nameopt oneline,-esc_msb -in", lost.file).trim();
    await run(`certs revoke --serial 'serial=1000' --issuer ${quoted(printed)}`);
    expect([await verdict(node, lost), await verdict(node, kept)]).toEqual([
      expect.stringMatching(REVOKED),
      "works",
    ]);
    expect((await run("certs revoked")).out).toMatch(/^1000\tO=Açme, Inc., CN=Device CA\tsince \S+\n$/);
    expect((await run("token ls")).out).toBe("");

    expect((await run(`certs revoke --file ${quoted(kept.file)}`)).notes).toContain(
      "no MQTT session has used it",
    );
    await expect(run("certs restore --serial 1000")).rejects.toThrow("several CAs");
    await run(`certs restore --file ${quoted(kept.file)}`);
    await run("certs restore --serial 10:00");
    expect([await verdict(node, lost), await verdict(node, kept)]).toEqual(["works", "works"]);
    await expect(run("certs restore --serial 1000")).rejects.toThrow("is not revoked");
    expect(node.lines.flatMap(({ changes, outcome }) => (outcome === "done" ? changes : []))).toContain(
      'revoke certificate 1000 from "CN=Other CA"',
    );
  },
);

test(
  "a random serial number needs no CA, and its revocation survives `access apply`, a restart and a backup",
  LONG,
  async () => {
    const folder = testDirectory("revoked");
    const [lost, kept] = [await certify("CN=a", { by: root }), await certify("CN=a", { by: root })];
    const { node, run } = await stage(root.cert, { dataDir: join(folder, "old") });
    const asInBrowser = serialOf(lost).replace(/..(?!$)/g, "$&:");
    expect((await run(`certs revoke --serial ${asInBrowser}`)).out).toContain("from any CA");
    await run(`access apply ${fileWith((await run("access export")).out.replace("rooms/#", "halls/#"))}`);
    await run(`backup ${quoted(join(folder, "backup"))}`);
    await node.stop();
    await jangada(`restore ${quoted(join(folder, "backup"))} --data-dir ${quoted(join(folder, "new"))}`, {});
    for (const name of ["old", "new"]) {
      const again = await started({ ...tlsSettings(root.cert), dataDir: join(folder, name) });
      expect([await verdict(again, lost), await verdict(again, kept)]).toEqual([
        expect.stringMatching(REVOKED),
        "works",
      ]);
    }
  },
);

test.each([
  ["only the root, and clients send the rest", [0], true],
  ["only the lowest intermediates", [2, 3], false],
  ["all CAs", [0, 1, 2, 3], false],
])("a CRL revokes an intermediate CA if the node lists %s", LONG, async (_name, listed, sendsChain) => {
  const ca = new OpensslCa("/CN=Root");
  const upper = new OpensslCa("/CN=Upper", ca);
  const all = [ca, upper, new OpensslCa("/CN=Lost", upper), new OpensslCa("/CN=Kept", upper)];
  const [lost, kept] = all.slice(2).map((issuer): Pair => {
    const issued = issuer.issue("/CN=dev");
    return sendsChain ? issued : { ...issued, cert: readFileSync(issued.file, "utf8") };
  }) as [Pair, Pair];
  const { node, run } = await stage(listed.map((at) => all[at]!.pem).join(""));
  const dismissed = dismissal(await device(node, lost));
  await run(`certs revoke --crl ${quoted(upper.crl(all[2]!.issued!))}`);
  expect(await dismissed).toBe(NOT_AUTHORIZED);
  expect(await verdict(node, lost)).toMatch(/^401 .*intermediate CA 1000 was revoked/);
  expect(await verdict(node, kept)).toBe("works");
  if (!listed.includes(0)) return;
  await run(`certs revoke --file ${quoted(upper.file)}`);
  expect(await verdict(node, kept)).toMatch(REVOKED);
});

test(
  "a file with the CRLs of two CAs and thousands of entries is loaded, and loading it again changes nothing",
  LONG,
  async () => {
    const [big, small] = [new OpensslCa("/CN=Big"), new OpensslCa("/CN=Small")];
    const [lost, kept, alsoLost] = [big.issue("/CN=a"), small.issue("/CN=b"), small.issue("/CN=c")];
    const rows = Array.from({ length: 3_500 }, (_, at) => {
      return `R\t400101000000Z\t240101000000Z,keyCompromise\t${10_000_000_000_000_000n + BigInt(at)}0\tunknown\t/CN=x\n`;
    });
    const index = join(big.folder, "index.txt");
    writeFileSync(index, rows.join("") + readFileSync(index, "utf8"));
    const file = fileWith(readFileSync(big.crl(lost)), readFileSync(small.crl(alsoLost)));
    const { node, run } = await stage(big.pem + small.pem);
    expect((await run(`certs revoke --crl ${file}`)).out).toBe(
      "CN=Big lists 3501 certificates\nCN=Small lists 1 certificate\nrevoked 3502 new certificates\n",
    );
    const verdicts = await Promise.all([lost, alsoLost, kept].map((pair) => verdict(node, pair)));
    expect(verdicts).toEqual([expect.stringMatching(REVOKED), expect.stringMatching(REVOKED), "works"]);
    expect((await run(`certs revoke --crl ${file}`)).out).toContain("revoked 0 new certificates");
    expect((await run("certs revoked")).out.trimEnd().split("\n")).toHaveLength(3_502);
  },
);

test(
  "revoking a client of `jangada certs` includes what it had before a renewal, and its next key is new",
  LONG,
  async () => {
    const folder = join(testDirectory("own"), "certs");
    const dir = `--dir ${quoted(folder)}`;
    const read = (name: string): string => readFileSync(join(folder, name), "utf8");
    const issued = async (line: string): Promise<Pair> => {
      await jangada(`certs ${line} ${dir}`, {});
      return { cert: read("clients/dev-17.pem"), key: read("clients/dev-17.key") };
    };
    await jangada(`certs init ${dir}`, {});
    const old = [await issued("client dev-17"), await issued("renew dev-17")];
    const { node, run } = await stage(read("ca.pem"));
    expect((await run(`certs revoke dev-17 ${dir}`)).notes).toContain(
      "jangada certs client dev-17 makes a new key",
    );
    await run(`certs revoke dev-17 ${dir}`);
    const replacement = await issued("client dev-17");
    expect(replacement.key).not.toBe(old[0]!.key);
    for (const pair of old) expect(await verdict(node, pair)).toMatch(REVOKED);
    expect(await verdict(node, replacement)).toBe("works");

    // Release 1.3.0 kept no copy of a renewed certificate, so only the device's session shows it.
    await device(node, replacement);
    await issued("renew dev-17");
    rmSync(join(folder, "replaced"), { recursive: true });
    expect((await run(`certs revoke dev-17 ${dir}`)).out).toContain("revoked 1 other certificate");
    expect(await verdict(node, replacement)).toMatch(REVOKED);
  },
);

test(
  "a revocation refuses the tickets and names the schedules whose identity, as in old data, has no certificate",
  LONG,
  async () => {
    const lost = await certify("CN=dev-17", { by: root });
    const { node, run } = await stage(root.cert);
    const broker = await brokerOf(() => run("pub rooms/a x"));
    const { access } = broker.state;
    const identity = {
      ...ANONYMOUS_IDENTITY,
      by: "certificate",
      user: "dev-17",
      revision: access.revision,
    } as const;
    await new Promise((done) => broker.submit(everyOf("rooms/a", "k", 3_600_000), done, identity));
    const ticket = new Tickets(() => access, systemClock).write(identity, { topics: ["rooms/a"] }, 60_000);
    const streamStatus = async (): Promise<number> => {
      const { status, body } = await fetch(`${node.url}/stream?ticket=${ticket.value}`);
      await body?.cancel();
      return status;
    };
    expect(await streamStatus()).toBe(200);
    const { notes } = await run(`certs revoke --serial 0x${serialOf(lost)}`);
    expect(notes).toContain("do not record their certificate, and 1 of them keep running");
    expect(await streamStatus()).toBe(401);
  },
);

test("an issuer's revoker cannot see or undo the revocations of a CA with the same name", async () => {
  const { node, admin } = await stage(root.cert);
  await admin.trust({ revoker: "@backends" }, "CN=root");
  await admin.call("POST /access/revoked-certificates", {
    certificates: [{ issuer: "CN=root", serial: "01" }],
  });
  const revoker = bearer(await signed("job", { iss: "CN=root", groups: ["backends"] }));
  expect((await ask(node.url, "GET /access/revocations", revoker)).json.revocations).toEqual([]);
  for (const line of ["GET /access/revoked-certificates", "DELETE /access/revoked-certificates?serial=01"])
    expect((await ask(node.url, line, revoker)).status).toBe(403);
});

test("a cluster without users stores a revocation, and says that it ignores certificates", async () => {
  const node = await started(tlsSettings(root.cert));
  const certificates = [{ issuer: "CN=root", serial: "01" }];
  const { status, headers } = await adminOf(node).attempt("POST /access/revoked-certificates", {
    certificates,
  });
  expect([status, headers.get("jangada-warning")]).toEqual([
    201,
    expect.stringContaining("it ignores certificates"),
  ]);
});
