/** Tests the help, and that a usage error exits with code 2 and prints only one line, to standard error. */
import { describe, expect, it, test } from "vitest";
import { loadCommand } from "../../../src/cli/commands.ts";
import { commandNamed } from "./commands.ts";
import { run } from "./in-process.ts";
import { run as runBuilt } from "./support.ts";

describe("a usage error exits 2 with one line", () => {
  test.each<[string, string[], Record<string, string>, string]>([
    ["an unknown command", ["pubb"], {}, 'unknown command "pubb"; did you mean pub?'],
    ["an unknown flag instead of a command", ["--verbose"], {}, "unknown flag --verbose"],
    ["a command after flags", ["--json", "topics", "ls"], {}, "comes before its flags: jangada topics"],
    ["a value that is named like a command", ["--node-id", "cluster"], {}, "flag --node-id: must be"],
    ["help on an unknown command", ["help", "srve"], {}, "did you mean serve?"],
    ["serve: an unknown flag", ["serve", "--mqtt-prot", "1"], {}, "did you mean --mqtt-port?"],
    ["serve: a bad value", ["serve", "--mqtt-port", "x"], {}, "flag --mqtt-port: must be a whole number"],
    ["serve: a bad variable", ["serve"], { JANGADA_NODE_ID: "0" }, "variable JANGADA_NODE_ID: must be"],
    ["serve: a missing file", ["serve", "--config", "/nonexistent.yaml"], {}, "there is no such file"],
    ["pub: no topic", ["pub"], {}, "pub needs a TOPIC"],
    ["pub: too many arguments", ["pub", "a", "b", "c"], {}, "quote what has spaces"],
    ["pub: a bad QoS", ["pub", "a", "b", "--qos", "3"], {}, "flag --qos: must be a whole number from 0 to 2"],
    ["pub: a bad URL", ["pub", "a", "b", "--url", "ftp://x"], {}, "flag --url: must be a URL"],
    [
      "pub: a bad URL variable",
      ["pub", "a", "b"],
      { JANGADA_URL: "x" },
      "variable JANGADA_URL: must be a URL",
    ],
    [
      "pub: --ndjson with a payload",
      ["pub", "a", "b", "--ndjson"],
      {},
      "flag --ndjson: reads standard input",
    ],
    [
      "pub: the NDJSON content type",
      ["pub", "a", "b", "--content-type", "application/x-ndjson"],
      {},
      "cannot be used with --ndjson or --records",
    ],
    [
      "pub: a key with a newline",
      ["pub", "a", "b", "--key", "1\n2"],
      {},
      "flag --key: must be text without control characters",
    ],
    ["sub: no filter", ["sub"], {}, "sub needs a FILTER"],
    ["sub: a bad format", ["sub", "a", "--format", "xml"], {}, "flag --format: must be one of payload, json"],
    [
      "sub: an unknown format placeholder",
      ["sub", "a", "--format", "%t %z"],
      {},
      'flag --format: "%z" stands for nothing',
    ],
    ["sub: --from latest", ["sub", "a", "--from", "latest"], {}, "flag --from: earliest, or"],
    ["sub: an unknown flag", ["sub", "a", "--fromm", "1"], {}, "did you mean --from?"],
    [
      "sub: --exec without --consumer",
      ["sub", "a", "--exec", "true"],
      {},
      "flag --exec: only with --consumer",
    ],
    ["sub: a command without quotes", ["sub", "--consumer", "c", "--exec", "node", "w.js"], {}, "in quotes"],
    ["sub: a command with bad syntax", ["sub", "--consumer", "c", "--exec", "echo 'a"], {}, "cannot read it"],
    ["sub: --from with --consumer", ["sub", "--consumer", "c", "--from", "earliest"], {}, "consumer seek"],
    [
      "pub: --delay with --at",
      ["pub", "a", "b", "--delay", "1s", "--at", "1"],
      {},
      "not together with --delay",
    ],
    ["pub: --ndjson with --delay", ["pub", "a", "--ndjson", "--delay", "1s"], {}, "not with --delay or --at"],
    ["consumer: no filter", ["consumer", "add", "c"], {}, "consumer add needs CONSUMER FILTER..."],
    ["consumer: no change", ["consumer", "set", "c"], {}, "needs filters or a flag"],
    [
      "consumer: a bad duration",
      ["consumer", "add", "c", "#", "--backoff", "1s,x"],
      {},
      "separated by commas",
    ],
    ["topics: no subcommand", ["topics"], {}, "topics needs one of ls, create, show, delete"],
    ["topics: a mistyped subcommand", ["topics", "crate", "a"], {}, "did you mean create?"],
    ["topics: no name", ["topics", "show"], {}, "topics show needs NAME"],
    ["topics: ls with a name", ["topics", "ls", "a"], {}, "too many arguments: a"],
    [
      "topics: another subcommand's flag",
      ["topics", "ls", "--retention-age", "1h"],
      {},
      "only with topics create",
    ],
  ])("%s", async (_what, args, env, expected) => {
    // `serve` takes over its process, so it cannot run inside this one.
    const isServe = /^(serve|-)/.test(args[0] ?? "");
    const { code, stdout, stderr } = await (isServe ? runBuilt : run)(args, { env });
    expect(stderr).toContain(expected);
    expect(stderr).toMatch(/^jangada: [^\n]+\n$/);
    expect({ code, stdout: stdout.toString() }).toEqual({ code: 2, stdout: "" });
  });
});

test.each([
  ["publish", "did you mean pub?"],
  ["subscribe", "did you mean sub?"],
  ["start", "did you mean serve?"],
  ["status", "did you mean cluster status?"],
  ["stop", "Ctrl-C"],
  ["topics list", "did you mean ls?"],
  ["topics rm a", "did you mean delete?"],
  ["sessions delete a", "did you mean rm?"],
  ["cluster list", "did you mean status?"],
  ["topics room/1", "it has ls, create"],
  ["serve --port 1", "did you mean --mqtt-port or --http-port?"],
  ["serve --retention 1h", "did you mean --retention-age or --retention-bytes?"],
  ["serve -c f", "did you mean --config?"],
  ["pub -t a -m b", "jangada pub room/1 hello"],
  ["pub a -5", "goes after --"],
  ["pub -q1", "did you mean --qos?"],
  ["pub -retain", "unknown flag -retain; did you mean --retain?"],
  ["pub --tls", /^unknown flag --tls$/],
  ["sub -t a", "jangada sub 'room/#'"],
  ["sub --port 1", "--url http://HOST:PORT"],
  ["sub -v", "--format '%t %p'"],
  ["completion bsh", "did you mean bash?"],
  ["doctor --url x --node-id 2", "not both"],
])("jangada %s fails with the hint %s", async (line, expected) => {
  const [word = "", ...rest] = line.split(" ");
  await expect(async () => (await loadCommand(word)).run(rest)).rejects.toThrow(expected);
});

describe("help", () => {
  test.each([[["--help"]], [["-h"]], [["help"]]])("%j lists the commands", async (args) => {
    const { code, stdout } = await run(args);
    for (const name of ["serve", "pub", "sub", "topics"])
      expect(stdout.toString()).toContain(`jangada ${name}`);
    expect(code).toBe(0);
  });

  test.each(["serve", "pub", "sub", "topics"])(
    "on %s is the same with the help command and with --help",
    async (name) => {
      const [byWord, byFlag] = [await run(["help", name]), await run([name, "--help"])];
      expect(byWord.stdout.toString()).toMatch(new RegExp(`^jangada ${name} `));
      expect(byFlag.stdout.toString()).toBe(byWord.stdout.toString());
    },
  );

  it("`jangada help pub` says when the command waits for a node to restart", async () => {
    expect((await run(["help", "pub"])).stdout.toString()).toContain(
      "With --ndjson or --records, it waits for a node that restarts, if that node has responded before.",
    );
  });

  it("fits a terminal of 100 columns", async () => {
    const list = (await run(["help"])).stdout.toString();
    const names = [...list.matchAll(/^ {2}jangada ([a-z]+) /gm)].map(([, name = ""]) => name);
    expect(names.length).toBeGreaterThan(20);
    const lines = [list, ...names.map((name) => commandNamed(name).details())].join("\n").split("\n");
    expect(lines.filter((line) => line.length > 100)).toEqual([]);
  });

  it("--version prints the release and the cluster version", async () => {
    const { code, stdout, stderr } = await runBuilt(["--version"]);
    expect(String(stderr)).toBe("behaviour 13\n");
    expect(stdout.toString()).toMatch(/^\d+\.\d+\.\d+\n$/);
    expect(code).toBe(0);
  });
});
