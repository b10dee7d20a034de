/** Checks that no recipe opens a node to a network, or starts a cluster without a secret. */
import { readdirSync } from "node:fs";
import { expect, it } from "vitest";
import { planNodes } from "../../load/local-cluster/plan.ts";
import { commandsIn } from "../integration/docs/doc-commands.ts";
import { WRITTEN_PAGES } from "../integration/docs/manual-pages.ts";
import { readText } from "./source.ts";

const PAGES = ["README.md", "docker/README.md", ...WRITTEN_PAGES];
const ALL = PAGES.flatMap((page) => commandsIn(readText(page)).map((command) => ({ page, ...command })));

it("a documented command has --allow-anonymous only for a container whose ports are on loopback", () => {
  const open = ALL.filter(({ text }) => text.includes("--allow-anonymous"));
  expect(open.length).toBeGreaterThan(0);
  for (const { text } of open) {
    expect(text).toMatch(/^docker run /);
    expect(text).not.toMatch(/-p (?!127\.0\.0\.1:)/);
  }
});

it("no recipe or Compose file turns on anonymous access", () => {
  const recipes = readdirSync("docs/recipes").map((name) => `docs/recipes/${name}`);
  const files = [...recipes, ...readdirSync(".").filter((name) => name.startsWith("docker-compose"))];
  expect(files.filter((file) => /ALLOW_ANONYMOUS(?!.*false)/.test(readText(file)))).toEqual([]);
});

it("every documented member has a cluster secret", () => {
  const members = ALL.filter(({ text }) => / serve .*--(initial-cluster|peer-port)/.test(text));
  const isExported = ({ page, text }: (typeof ALL)[number]): boolean =>
    readText(page).split(text)[0]?.split(/^## /m).at(-1)?.includes("export JANGADA_CLUSTER_SECRET_FILE") ===
    true;
  expect(members.length).toBeGreaterThan(0);
  expect(members.filter((it) => !it.text.includes("--cluster-secret-file") && !isExported(it))).toEqual([]);
});

it("the members of npm run cluster have a cluster secret", () => {
  const nodes = planNodes({ nodes: 3, mqttPort: 1883, httpPort: 8080, peerPort: 7001, dataDir: "d" });
  expect(nodes.map(({ flags }) => flags.includes("--cluster-secret-file"))).toEqual([true, true, true]);
});
