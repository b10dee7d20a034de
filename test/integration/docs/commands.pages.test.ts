/** Runs the commands in the README and the docs, in page order. For each command that cannot run here, it names the test that runs it. */
import { existsSync } from "node:fs";
import { EventSource } from "eventsource";
import { describe, expect, it, onTestFinished } from "vitest";
import { readText } from "../../tidy/source.ts";
import { begins, commandsIn, commandsSaid, type DocCommand } from "./doc-commands.ts";
import { WRITTEN_PAGES } from "./manual-pages.ts";
import { translated } from "./pretend-network.ts";
import { Terminal } from "./terminal.ts";

const ALL_PAGES = [
  "README.md",
  "CONTRIBUTING.md",
  "docker/README.md",
  "clients/js/README.md",
  "clients/chat/README.md",
  ...WRITTEN_PAGES,
];

/** Whether the page names a test of its own, with a comment such as `<!-- tested by test/NAME.test.ts -->`. */
function hasOwnTest(page: string): boolean {
  const file = /^<!-- tested by (\S+\.test\.ts) -->$/m.exec(readText(page))?.[1];
  return file !== undefined && existsSync(file);
}

const PAGES = ALL_PAGES.filter((page) => !hasOwnTest(page));

/** Lists the commands that cannot run here, each with the test that covers it. They need other programs, or would rerun the tests. */
const ELSEWHERE: readonly (readonly [command: RegExp, shownBy: string])[] = [
  [/^npm ci && npm start$/, "test/external/deploy/fresh-clone.test.ts (npm run suite deploy)"],
  [/^npm ci && npm test$/, ".ci/run"],
  [/^npm (ci|test|run check|run suite integration)$/, ".ci/run"],
  [/^npm run test:(watch|coverage)/, "the suites of .ci/run, with other options of vitest"],
  [/^npm run docs$/, "test/external/install/site.test.ts"],
  [/^npm run (suite|sim|model|fuzz|campaign)\b/, ".ci/full and .ci/release, with their own options"],
  [/^npm run (bench|results|pictures)\b/, "nothing in CI: a contributor runs them on an idle machine"],
  [/^docker compose /, "test/external/deploy/compose*.test.ts (npm run suite deploy)"],
  [/^docker (build|run) /, "test/external/deploy/docker-run.test.ts (npm run suite deploy)"],
  [/^(npm (pack|install)|npx --yes) /, "test/external/install/packages.test.ts (npm run suite install)"],
  [/^(pip install|python3) /, "test/external/deploy/clients.test.ts (npm run suite deploy)"],
  [/^npx jangada chat /, "test/external/browser/chat.test.ts, test/integration/cli/chat.slow.test.ts"],
  [
    /^(nginx|caddy|mosquitto -c) |-p 1888 |'site-7\/#'/,
    "test/integration/docs/recipes.pages.test.ts, where these programs are",
  ],
  [/^sudo /, "test/external/deploy/systemd.test.ts (npm run suite deploy)"],
  [/^kubectl /, "test/external/deploy/kubernetes.test.ts (npm run suite deploy)"],
];

/**
 * A comment such as `<!-- run with one node -->` begins a chapter, and says what must be running before its first
 * command. The commands up to the next such comment run in order on the same machines.
 */
const CHAPTER =
  /^<!-- run (with one node|with a command for a device|with nothing|with three machines) -->$/gm;

/** The README's section that fleet.pages.test.ts runs. */
const REAL_DEVICE = "Connect a real device";
/** The README section that starts one node or three. Its commands use the same ports, so each has its own test below. */
const STARTS = "One node or three";

const isElsewhere = ({ text, section }: DocCommand): boolean =>
  [REAL_DEVICE, STARTS].includes(section) || ELSEWHERE.some(([pattern]) => pattern.test(text));

function commandsOf(page: string, sections: readonly string[]): readonly DocCommand[] {
  const commands = commandsIn(readText(page)).filter((command) => !isElsewhere(command));
  return sections.flatMap((section) => commands.filter((command) => command.section === section));
}

/** Returns the commands before the offset `end` in the page. */
const commandsBefore = (page: string, end?: number): readonly DocCommand[] =>
  commandsIn(readText(page).slice(0, end)).filter((command) => !isElsewhere(command));

const marksOf = (page: string) => [...readText(page).matchAll(CHAPTER)];

const CHAPTERS = PAGES.flatMap((page) =>
  marksOf(page).map(({ 1: begins, index }, at, marks) => {
    const commands = commandsBefore(page, marks[at + 1]?.index).slice(commandsBefore(page, index).length);
    return { page, section: commands[0]?.section, begins, commands };
  }),
);

describe("the documented commands", () => {
  const all = PAGES.flatMap((page) => commandsIn(readText(page)).map((command) => ({ page, ...command })));

  it("are each run here or covered by another test", () => {
    expect(PAGES.flatMap((page) => commandsBefore(page, marksOf(page)[0]?.index))).toEqual([]);
    expect(CHAPTERS.filter(({ commands }) => commands.length === 0)).toEqual([]);
    const used = ELSEWHERE.filter(([pattern]) => all.some(({ text }) => pattern.test(text)));
    expect(used).toEqual(ELSEWHERE);
  });

  it("that are mentioned in a sentence also appear in a code block", () => {
    const said = PAGES.flatMap((page) => commandsSaid(readText(page)).map((text) => ({ page, text })));
    expect(said.length).toBeGreaterThan(0);
    // Include the pages that have their own test, because their code blocks are run too.
    const blocks = ALL_PAGES.flatMap((page) => commandsIn(readText(page)));
    expect(said.filter(({ text }) => !blocks.some((command) => begins(command.text, text)))).toEqual([]);
  });

  // These run concurrently, because in sequence they would take longer than any other file of the suite.
  it.concurrent.for(CHAPTERS)(
    "in $page, starting at $section, succeed",
    async ({ commands, begins }, { onTestFinished }) => {
      const terminal = await Terminal.open();
      onTestFinished(() => terminal.close());
      if (begins === "with one node") await terminal.type(["npx jangada serve"]);
      if (begins === "with a command for a device")
        await terminal.type(["npx jangada serve", "npx jangada pub devices/dev-9/commands reboot"]);
      if (begins === "with three machines")
        await terminal.type(textsOf("docs/operations/cluster.md", ["On several machines"]));
      await terminal.type(commands.flatMap(typed));
    },
  );

  const readme = readText("README.md");
  const starts = commandsIn(readme).flatMap(({ section, text }) => (section === STARTS ? [text] : []));

  it("in the README start either one node or three", () => {
    expect(starts).toEqual(["npm start -- --single-node", "npm run cluster"]);
  });

  it.each(starts)("in the README publish messages that its EventSource receives, after %s", async (start) => {
    const terminal = await Terminal.open();
    onTestFinished(() => terminal.close());
    await terminal.type([start]);
    const path = /new EventSource\("(.+?)"\)/.exec(readme)?.[1];
    const source = new EventSource(`http://127.0.0.1:${terminal.ports.http}${path}`);
    onTestFinished(() => source.close());
    const heard: string[] = [];
    source.onmessage = ({ data }) => heard.push(data);
    await expect.poll(() => source.readyState).toBe(EventSource.OPEN);
    await terminal.type(textsOf("README.md", ["Run it"]));
    await expect.poll(() => heard).toEqual(["21.5", "hello"]);
  });
});

function textsOf(page: string, sections: readonly string[]): readonly string[] {
  return commandsOf(page, sections).flatMap(typed);
}

/** Returns the command as written, but once per node where the page says to repeat it on the other machines. */
function typed({ text, section }: DocCommand): readonly string[] {
  const isOnEach = section === "On several machines" && text.includes("--node-id 1 ");
  return isOnEach ? [1, 2, 3].map((id) => text.replace("--node-id 1 ", `--node-id ${id} `)) : [text];
}

describe("a documented command is adapted only in its ports, hosts and paths", () => {
  const ports = { mqtt: 20_000, http: 21_000, peer: 22_000, edge: 23_000, front: 24_000 };
  it.each([
    ["curl http://127.0.0.1:8081/topics", "curl http://127.0.0.1:21001/topics"],
    ["mosquitto_pub -t a -m b", "mosquitto_pub -p 20000 -t a -m b"],
    ["npx jangada topics ls", "node dist/jangada.js topics ls"],
    ["echo true | npx jangada schema set a -", "echo true | node dist/jangada.js schema set a -"],
    [
      "npx jangada serve --node-id 2 --initial-cluster 1=10.0.0.1:7001,2=10.0.0.2:7001 --host 0.0.0.0",
      "node dist/jangada.js serve --node-id 2 --initial-cluster 1=127.0.0.1:22000,2=127.0.0.1:22001 --host 127.0.0.1" +
        " --mqtt-port 20001 --http-port 21001 --data-dir machine-2",
    ],
  ])("%s", (text, expected) => {
    expect(translated(text, ports, "dist")).toBe(expected);
  });
});
