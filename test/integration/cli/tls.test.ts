/** Tests the client commands and `doctor` with a private CA. */
import { once } from "node:events";
import { chmodSync, readFileSync, writeFileSync } from "node:fs";
import { createServer, type ServerOptions } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { chooseTls } from "../../../src/cli/tls/client-tls.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { jangada } from "./in-process.ts";
import { json, run, node as standIn } from "./support.ts";

const folder = temporaryDirectory("cli-tls");
const at = (file: string): string => join(folder, file);
const read = (file: string): string => readFileSync(at(file), "utf8");
let node: TestNode;
let env: Record<string, string>;

beforeAll(async () => {
  await jangada(`certs init --dir ${folder} --names 127.0.0.1`, {});
  await jangada(`certs client joão --dir ${folder} --groups a,crew`, {});
  await jangada(`certs init --dir ${at("other")} --names other.example --days 3`, {});
  await jangada(`certs client joão --dir ${at("other")}`, {});
  vi.setSystemTime(Date.now() - 400 * 86_400_000);
  await jangada(`certs init --dir ${at("old")}`, {}).finally(vi.useRealTimers);
  const files = { tlsCert: at("server.pem"), tlsKey: at("server.key"), tlsClientCa: at("ca.pem") };
  node = await startTestNode({ ...files, mqttsPort: 0, httpsPort: 0 });
  for (const line of ["user add admin", "grant @crew read,write #", "grant joão read $SYS/#"])
    await jangada(line, { JANGADA_DATA_DIR: node.dataDir });
  env = {
    JANGADA_URL: `https://${node.node.tls?.https}`,
    JANGADA_CA: at("ca.pem"),
    JANGADA_CERT: at("clients/joão.pem"),
  };
});

afterAll(async () => {
  await chooseTls({}, false);
  await node.close();
  removeDirectory(folder);
});

/** Starts an HTTPS server with the folder's certificate and key. It responds with 204, or redirects to `location`. */
async function serverOf(name: string, options: ServerOptions = {}, location?: string): Promise<string> {
  const pair = { cert: read(`${name}/server.pem`), key: read(`${name}/server.key`) };
  const server = createServer({ ...pair, ...options }, (_, response) =>
    response.writeHead(location ? 302 : 204, { location: location ?? "", connection: "close" }).end(),
  );
  onTestFinished(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

it("pub, sub, bench and chat work over https, wss and mqtts", async () => {
  await jangada("pub room/1 olá --key ação", env);
  const expected = {
    "sub room/1 --from earliest --count 1": "olá",
    "sub $SYS/broker/version --count 1": "jangada version",
    "bench --time 100ms --clients 1": "published",
    [`chat lobby --name ana --mqtt mqtts://${node.node.tls?.mqtts}`]: "ana: oi",
  };
  for (const [line, text] of Object.entries(expected)) {
    const { code, stdout, stderr } = await run(line.split(" "), { env, input: "oi\n" });
    expect([code, String(stdout)], stderr).toEqual([0, expect.stringContaining(text)]);
  }
});

it("the CLI accepts PEM files saved on Windows, including one with both the key and the certificate", async () => {
  const save = (file: string, text: string): void =>
    writeFileSync(at(file), `\ufeff${text.replaceAll("\n", "\r\n")}`, "utf16le");
  save("both.txt", read("clients/joão.key") + read("clients/joão.pem"));
  save("cas.txt", read("other/ca.pem") + read("ca.pem"));
  expect((await jangada(`cluster status --ca ${at("cas.txt")} --cert ${at("both.txt")}`, env)).out).toContain(
    "leader",
  );
  await jangada(`topics delete a --yes --url ${await serverOf(".")}`, env);
});

it("a redirect to another origin is followed without the token", async () => {
  const other = await standIn((_, response) => json(response, 200, { topics: [] }));
  await jangada(`topics ls --url ${await serverOf(".", {}, other.url)}`, { ...env, JANGADA_TOKEN: "abc" });
  expect(other.seen.map(({ headers }) => headers.authorization)).toEqual([undefined]);
});

it("each TLS misconfiguration gives an error with the cause and remedy", async () => {
  for (const [flags, message] of Object.entries({
    [`--ca ${at("other/ca.pem")}`]: "not trusted here; name it with --ca",
    [`--ca ${at("other/ca.pem")} --url ${await serverOf("other")}`]: "is for other.example; connect by",
    [`--ca ${at("old/ca.pem")} --url ${await serverOf("old")}`]: "has expired; renew",
    [`--url https://${node.node.http}`]: "does not speak TLS",
    [`--url http://${node.node.tls?.https}`]: "this port speaks TLS",
    [`--url ${node.url} --ca ${at("ca.pem")}`]: "not encrypted; give --url https",
    [`--ca ${at("missing")}`]: "no such file",
    [`--cert-key ${at("server.key")}`]: "does not belong to --cert",
    [`--cert ${at("other/clients/joão.pem")}`]: "from the node's --tls-client-ca",
    "--cafile a": "did you mean --ca?",
  }))
    await expect.soft(jangada(`topics ls ${flags}`, env), flags).rejects.toThrow(message);
  const strict = { ...env, JANGADA_CERT: "", JANGADA_URL: await serverOf(".", { requestCert: true }) };
  await expect(jangada("topics ls", strict)).rejects.toThrow("give --cert");
  const chat = `chat a --name a --mqtt mqtts://${node.node.tls?.mqtts} --ca ${at("other/ca.pem")}`;
  await expect(jangada(chat, env)).rejects.toThrow("not trusted here");
});

it("doctor --url reports on the served certificate, even an invalid one", async () => {
  const seen = async (url: string | undefined): Promise<string> =>
    (await jangada(`doctor --url ${url}`, env)).out;
  expect(await seen(env["JANGADA_URL"])).toMatch(
    /^ok .* for 127.0.0.1\nok .*signed by Jangada CA \w+; trusted here\nok .* 364 days left.*\nok {2}node 1 runs/,
  );
  expect(await seen(await serverOf("other"))).toMatch(
    /^bad .* is for other.example.*\nbad .*not trusted.*\nhm .* 2 days left/,
  );
  expect(await seen(await serverOf("old"))).toContain("bad the certificate expired");
});

it("doctor checks the certificate files and the TLS ports", async () => {
  const [mqtts, https] = [node.node.tls?.mqtts, node.node.tls?.https].map(
    (address) => address?.split(":")[1],
  );
  const ports = `--mqtt-port 0 --http-port ${node.httpPort} --mqtts-port ${mqtts} --https-port ${https}`;
  const seen = async (cert: string, key: string, flags = ""): Promise<string> =>
    (
      await jangada(
        `doctor ${ports} --tls-cert ${at(cert)} --tls-key ${at(key)} ${flags} --data-dir ${node.dataDir}`,
        { JANGADA_URL: node.url },
      )
    ).out;
  expect(
    await seen("server.pem", "server.key", `--ca ${at("ca.pem")} --tls-client-ca ${at("ca.pem")}`),
  ).toMatch(
    /ok .*belongs.*\nok .*\nok .*trusted here\nok .*\n(ok .*serves this certificate\n){2}ok .*clients' CA.*\nok {2}node 1/,
  );
  chmodSync(at("other/server.key"), 0o644);
  expect(await seen("other/server.pem", "other/server.key")).toMatch(/chmod.*hm {2}chain.*serves another/s);
  expect(await seen("clients/joão.pem", "clients/joão.key", `--ca ${at("ca.pem")}`)).toMatch(
    /no subjectAltName.*\nbad .*serverAuth/,
  );
  expect(await seen("server.pem", "ca.key", `--http-port 0 --ca ${at("ca.pem")}`)).toMatch(
    /--mqtts-port chooses.*--https-port chooses.*bad --tls-key.*does not belong/s,
  );
});
