/** Every command of README and docs, run in the order of its page, or named here with what shows that it works. */
import { existsSync, readdirSync } from "node:fs";
import { EventSource } from "eventsource";
import { describe, expect, it, onTestFinished } from "vitest";
import { readText } from "../../tidy/source.js";
import { begins, commandsIn, commandsSaid, type DocCommand } from "./doc-commands.js";
import { translated } from "./pretend-network.js";
import { Terminal } from "./terminal.js";

const ALL_PAGES = [
  "README.md",
  "CONTRIBUTING.md",
  "docker/README.md",
  "clients/js/README.md",
  "clients/chat/README.md",
  ...readdirSync("docs")
    .filter((name) => name.endsWith(".md"))
    .map((name) => `docs/${name}`),
];

/** A page whose commands have a test of their own names it: `<!-- tested by test/NAME.test.ts -->`. */
function hasOwnTest(page: string): boolean {
  const file = /^<!-- tested by (\S+\.test\.ts) -->$/m.exec(readText(page))?.[1];
  return file !== undefined && existsSync(file);
}

const PAGES = ALL_PAGES.filter((page) => !hasOwnTest(page));

/** What needs more than Node, or is this test itself. */
const ELSEWHERE: readonly (readonly [command: RegExp, shownBy: string])[] = [
  [/^npm ci && npm start$/, "test/external/deploy/fresh-clone.test.ts (npm run suite deploy)"],
  [/^npm ci && npm test$/, ".ci/run"],
  [/^npm run build$/, "`npm run suite pages` has done it"],
  [/^npm run check$/, ".ci/run"],
  [/^npm run (?!build|cluster)/, "test/external/deploy/campaigns.test.ts (npm run suite deploy)"],
  [/^docker compose /, "test/external/deploy/compose.test.ts (npm run suite deploy)"],
  [/^docker run /, "test/external/deploy/docker-run.test.ts (npm run suite deploy)"],
  [/^npm (pack|install) /, "test/external/install/packages.test.ts (npm run suite install)"],
  [/^(pip install|python3) /, "test/external/deploy/clients.test.ts (npm run suite deploy)"],
  [/^npx jangada chat /, "test/external/browser/chat.test.ts, test/integration/cli/chat.test.ts"],
  [
    /^(nginx|caddy|mosquitto -c) |-p 1888 |'site-7\/#'/,
    "test/integration/docs/recipes.test.ts, where these programs are",
  ],
  [
    /^(npm ci && npm run build && )?(sudo |journalctl |node \/opt)/,
    "test/external/deploy/systemd.test.ts (npm run suite deploy)",
  ],
  [/^kubectl /, "test/external/deploy/kubernetes.test.ts (npm run suite deploy)"],
];

/** Sections that are run one after the other on the same machines, and what is there before the first. */
interface Chapter {
  readonly page: string;
  readonly sections: readonly string[];
  readonly begins: "with one node" | "with nothing" | "with three machines";
}

const CHAPTERS: readonly Chapter[] = [
  { page: "README.md", sections: ["Run it"], begins: "with one node" },
  {
    page: "docs/retention.md",
    sections: [
      "How long messages are kept",
      "Rules",
      "Which retention holds",
      "After a wrong setting or clock",
      "Changing a rule",
      "Sessions that are behind",
    ],
    begins: "with one node",
  },
  {
    page: "docs/http.md",
    sections: ["Publishing", "Batches", "MQTT properties", "Streams", "Topics, clients and sessions"],
    begins: "with one node",
  },
  {
    page: "docs/http.md",
    sections: [
      "Named events",
      "Streams that end",
      "Beginning in the past",
      "Names and ends in batches, records and MQTT",
    ],
    begins: "with one node",
  },
  {
    page: "docs/http.md",
    sections: ["History", "One topic's retained message", "The tree of topics", "Finding a client"],
    begins: "with one node",
  },
  {
    page: "docs/history.md",
    sections: [
      "A chart in one request",
      "Meters and switches",
      "The device's own time",
      "Picking messages",
      "Several lines",
      "A range of messages",
      "Paging backwards",
    ],
    begins: "with one node",
  },
  { page: "docs/mqtt.md", sections: ["MQTT reference", "Beginning in the past"], begins: "with one node" },
  { page: "docker/README.md", sections: ["Jangada in containers"], begins: "with one node" },
  {
    page: "docs/cluster.md",
    sections: ["Three nodes on one machine", "How fresh an answer is"],
    begins: "with nothing",
  },
  { page: "docs/cluster.md", sections: ["One node becomes three"], begins: "with nothing" },
  {
    page: "docs/cluster.md",
    sections: ["On several machines", "Adding a node", "Removing, replacing, handing over"],
    begins: "with nothing",
  },
  {
    page: "docs/monitoring.md",
    sections: ["Problems", "Rates"],
    begins: "with one node",
  },
  {
    page: "docs/monitoring.md",
    sections: ["What to watch"],
    begins: "with one node",
  },
  {
    page: "docs/storage.md",
    sections: ["Deleting by prefix", "Erasing", "Copying a topic", "Copying a data directory"],
    begins: "with one node",
  },
  { page: "docs/cluster.md", sections: ["Replacing a node"], begins: "with three machines" },
  {
    page: "docs/tutorial.md",
    sections: ["A message", "Thermometers", "Coming back"],
    begins: "with one node",
  },
  { page: "docs/tutorial.md", sections: ["A page"], begins: "with nothing" },
  { page: "docs/tutorial.md", sections: ["Three nodes"], begins: "with nothing" },
  { page: "clients/chat/README.md", sections: ["Chat"], begins: "with one node" },
  { page: "docs/edges.md", sections: ["Starting worker processes"], begins: "with nothing" },
  { page: "docs/edges.md", sections: ["Starting an edge"], begins: "with nothing" },
  { page: "docs/edges.md", sections: ["Edges on other machines"], begins: "with three machines" },
  { page: "docs/deploying.md", sections: ["Behind nginx or Caddy"], begins: "with nothing" },
];

/** The README's section that fleet.test.ts runs. */
const REAL_DEVICE = "Connect a real device";
/** The README's ways to start, which share their ports. Each has a test of its own below. */
const STARTS = "One node or three";

const isElsewhere = ({ text, section }: DocCommand): boolean =>
  [REAL_DEVICE, STARTS].includes(section) || ELSEWHERE.some(([pattern]) => pattern.test(text));

function commandsOf(page: string, sections: readonly string[]): readonly DocCommand[] {
  const commands = commandsIn(readText(page)).filter((command) => !isElsewhere(command));
  return sections.flatMap((section) => commands.filter((command) => command.section === section));
}

describe("every command", () => {
  const all = PAGES.flatMap((page) => commandsIn(readText(page)).map((command) => ({ page, ...command })));

  it("of a page is run here, or shown elsewhere", () => {
    const isRun = ({ page, section }: (typeof all)[number]): boolean =>
      CHAPTERS.some((chapter) => chapter.page === page && chapter.sections.includes(section));
    expect(all.filter((command) => !isElsewhere(command) && !isRun(command))).toEqual([]);
    const used = ELSEWHERE.filter(([pattern]) => all.some(({ text }) => pattern.test(text)));
    expect(used).toEqual(ELSEWHERE);
  });

  it("within a sentence stands in a block too", () => {
    const said = PAGES.flatMap((page) => commandsSaid(readText(page)).map((text) => ({ page, text })));
    expect(said.length).toBeGreaterThan(0);
    // The blocks of a page with its own test are run too.
    const blocks = ALL_PAGES.flatMap((page) => commandsIn(readText(page)));
    expect(said.filter(({ text }) => !blocks.some((command) => begins(command.text, text)))).toEqual([]);
  });

  // One after the other, they would outlast all other files of the suite.
  it.concurrent.for(CHAPTERS)(
    "of $page, $sections, works",
    async ({ page, sections, begins }, { onTestFinished }) => {
      const terminal = await Terminal.open();
      onTestFinished(() => terminal.close());
      if (begins === "with one node") await terminal.type(["npx jangada serve"]);
      if (begins === "with three machines")
        await terminal.type(textsOf("docs/cluster.md", ["On several machines"]));
      await terminal.type(textsOf(page, sections));
    },
  );

  const readme = readText("README.md");
  const starts = commandsIn(readme).flatMap(({ section, text }) => (section === STARTS ? [text] : []));

  it("of the README's first screen starts one node or three", () => {
    expect(starts).toEqual(["npm start -- --single-node", "npm run cluster"]);
  });

  it.each(starts)("after %s, the README's stream gets what its POST sends", async (start) => {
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
    await expect.poll(() => heard).toEqual(["hello"]);
  });
});

/** As they are written; the page that says "and on the others with their own number" is followed. */
function textsOf(page: string, sections: readonly string[]): readonly string[] {
  return commandsOf(page, sections).flatMap(({ text, section }) => {
    const isOnEach = section === "On several machines" && text.includes("--node-id 1 ");
    return isOnEach ? [1, 2, 3].map((id) => text.replace("--node-id 1 ", `--node-id ${id} `)) : [text];
  });
}

describe("a command is run as it is written, but for", () => {
  const ports = { mqtt: 20_000, http: 21_000, peer: 22_000, edge: 23_000, front: 24_000 };
  it.each([
    ["curl http://127.0.0.1:8081/topics", "curl http://127.0.0.1:21001/topics"],
    ["mosquitto_pub -t a -m b", "mosquitto_pub -p 20000 -t a -m b"],
    ["npx jangada topics ls", "node dist/jangada.js topics ls"],
    [
      "npx jangada serve --node-id 2 --initial-cluster 1=10.0.0.1:7001,2=10.0.0.2:7001 --host 0.0.0.0",
      "node dist/jangada.js serve --node-id 2 --initial-cluster 1=127.0.0.1:22000,2=127.0.0.1:22001 --host 127.0.0.1" +
        " --mqtt-port 20001 --http-port 21001 --data-dir machine-2",
    ],
  ])("%s", (text, expected) => {
    expect(translated(text, ports, "dist")).toBe(expected);
  });
});
