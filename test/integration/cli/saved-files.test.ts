/** Tests that each kind of text file gives the same result however it is saved, or an error that names the cause. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { nodeConfig } from "../../../src/cli/serve/serve.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { HASH } from "../http/access/closed-host.ts";
import { run } from "./in-process.ts";
import { json, node } from "./support.ts";

const NAME = "Zürich€";
const TIME = "2026-03-13T11:00:00Z";

/** Reads the file at `path`, and resolves with the result as text. It rejects with the error's message. */
type Read = (path: string, ...flags: string[]) => Promise<string>;

async function output(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await run(args);
  if (code !== 0) throw new Error(stderr);
  return stdout.toString();
}

const readings =
  (format: string): Read =>
  async (path, ...flags) => {
    const preview = await output("import", format, path, "--topic", "t", "--dry-run", "--json", ...flags);
    return JSON.stringify(JSON.parse(preview).first);
  };

/** Runs a command, and resolves with the body of its first request. */
const sentBy =
  (...command: string[]): Read =>
  async (path) => {
    const { url, seen } = await node((_request, response) => json(response, 400, {}));
    const { stderr } = await run([...command, path, "--url", url]);
    if (seen[0] === undefined) throw new Error(stderr);
    return String(seen[0].body);
  };

const mosquitto: Read = (path) =>
  output("import", "mosquitto", path, "--dry-run", "--data-dir", `${path}.data`, "--out", `${path}.yaml`);
const settings: Read = async (path) => JSON.stringify(await nodeConfig(["--config", path]));

/** Each file has `NAME` in its second line. */
const READINGS: [kind: string, text: string, read: Read][] = [
  ["CSV", `\ntime,${NAME}\n${TIME},1\n`, readings("csv")],
  ["line protocol", `m a=1 1773399600000000000\nm ${NAME}=2 1773486000000000000\n`, readings("influx")],
  [
    "JSON lines",
    `{"time":1773399600000,"value":1}\n{"time":"2026-03-14T11:00:00Z","value":"${NAME}"}\n`,
    readings("json"),
  ],
];
const OTHERS: typeof READINGS = [
  [
    "mosquitto.conf",
    `allow_anonymous true\nconnection ${NAME}\naddress 127.0.0.1:9\ntopic ${NAME} out\n`,
    mosquitto,
  ],
  ["a password file", `ann:${HASH}\n${NAME}:${HASH}\n`, sentBy("access", "import", "--passwords")],
  ["an ACL file", `user ann\ntopic read ${NAME}\n`, sentBy("access", "import", "--acl")],
  ["an access file", `grants: []\nusers: [{name: ${NAME}}]\n`, sentBy("access", "apply")],
  ["a schema", `{\n"const": "${NAME}"\n}\n`, sentBy("schema", "set", "t")],
  ["a settings file", `mqtt-port: 1999\ndata-dir: /srv/${NAME}\n`, settings],
];

const utf16 = (text: string): Buffer => Buffer.from(text, "utf16le");
const windows1252 = (text: string): Buffer => Buffer.from(text.replaceAll("€", "\x80"), "latin1");

/** Returns a function that saves its content, always to the same file, and returns the path. */
function saver(): (content: string | Buffer) => string {
  const path = join(testDirectory("saved"), "file");
  return (content) => {
    writeFileSync(path, content);
    return path;
  };
}

describe.each([...READINGS, ...OTHERS])("%s", (kind, text, read) => {
  it.each<[string, string | Buffer]>([
    ["CRLF and a byte order mark", `\ufeff${text.replaceAll("\n", "\r\n")}`],
    ["CR", text.replaceAll("\n", "\r")],
    ["UTF-16LE", utf16(`\ufeff${text.replaceAll("\n", "\r\n")}`)],
    ["UTF-16BE", utf16(`\ufeff${text}`).swap16()],
  ])("saved with %s is not misread", async (way, content) => {
    const saved = saver();
    const plain = await read(saved(text));
    expect(plain).toContain(NAME);
    // A string in line protocol may contain a CR, so that cannot end a line.
    if (kind === "line protocol" && way === "CR")
      await expect(read(saved(content))).rejects.toThrow("CR alone");
    else expect(await read(saved(content))).toBe(plain);
  });

  it.each([
    ["Windows-1252", windows1252(text), "line 2 is not UTF-8"],
    ["UTF-16LE without a mark", utf16(text.replaceAll(NAME, "a")), "line 1 is not UTF-8"],
    ["UTF-16BE without a mark", utf16(text.replaceAll(NAME, "a")).swap16(), "line 1 is not UTF-8"],
    ["UTF-32", utf16(`\ufeff${text}`.replace(/./gs, "$&\0")), "line 1 is not UTF-16LE"],
  ])("saved in %s is refused with its name, the line and the remedy", async (_way, content, fault) => {
    const path = saver()(content);
    const message = await read(path).then(expect.unreachable, (error: Error) => error.message);
    expect(message).toContain(path);
    expect(message).toContain(`${fault} text; save it as UTF-8`);
    expect(message.includes("--encoding")).toBe(READINGS.some(([name]) => name === kind));
  });
});

describe.each(READINGS)("%s with --encoding", (_kind, text, read) => {
  it.each([
    ["windows-1252", windows1252(text)],
    ["utf-16le", utf16(text)],
  ])("%s is read in that encoding, unless it has a byte order mark", async (encoding, content) => {
    const saved = saver();
    const plain = await read(saved(text));
    expect(await read(saved(content), "--encoding", encoding)).toBe(plain);
    expect(await read(saved(`\ufeff${text}`), "--encoding", encoding)).toBe(plain);
  });
});

it("an import names the line of an invalid byte that comes late in a large file", async () => {
  const rows = Buffer.from(`time,a,note\n${`${TIME},1,€€€€€€€€€€€€€€€€€€€€\n`.repeat(5_000)}`);
  const path = saver()(Buffer.concat([rows, windows1252(`${TIME},1,${NAME}\n`)]));
  await expect(readings("csv")(path, "--skip-bad-rows")).rejects.toThrow("line 5002 is not UTF-8");
});
