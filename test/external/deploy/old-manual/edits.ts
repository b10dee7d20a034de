/** The changes that the last release's examples and their tests need on this build. Empty both lists after a release. */

/** Replaces `from`, which must occur exactly once in the release's `file`. */
export interface Edit {
  readonly file: string;
  readonly from: string;
  readonly to: string;
}

interface UpgradeStep extends Edit {
  /** Matches the changelog's row that tells users to make this change. */
  readonly row: RegExp;
}

/** What a user has to change or to expect. A step edits a test only where the test plays the user. */
export const UPGRADE_STEPS: readonly UpgradeStep[] = [
  {
    row: /first user.*--groups @admins/,
    file: "docs/security/access.md",
    from: "user add alice --ask",
    to: "user add alice --ask --groups @admins",
  },
  {
    row: /first user.*--groups @admins/,
    file: "docs/security/publishers.md",
    from: "user add root",
    to: "user add root --groups @admins",
  },
  {
    row: /issuer.*--shared-users/,
    file: "docs/security/tokens.md",
    from: "--user-prefix staff-",
    to: "--user-prefix staff- --shared-users",
  },
  {
    // The test puts nginx and Caddy in front of the three nodes of docs/operations/cluster.md.
    row: /proxy.*--allow-anonymous/,
    file: "test/integration/docs/recipes.pages.test.ts",
    from: "/^export|jangada serve/.test(text),\n      )",
    to: '/^export|jangada serve/.test(text)).map((text) => text.replace("jangada serve", "$& --allow-anonymous"))',
  },
  {
    // The page raises the cellar's alarm before it adds the webhook.
    row: /\$alarms\/.*already raised/,
    file: "test/integration/docs/alarms.pages.test.ts",
    from: "toHaveLength(1)",
    to: "toHaveLength(2)",
  },
  {
    row: /\$alarms\/.*already raised/,
    file: "test/integration/docs/alarms.pages.test.ts",
    from: "expect(shown).toEqual([",
    to: 'expect(shown).toEqual(["leak: water_leak on house/cellar is true.", ',
  },
  {
    // The meter's last 4 kWh are spread over the three days between its readings. The total is still 7.
    row: /kind=counter/,
    file: "test/integration/http/series-kinds.test.ts",
    from: `increase: "3" },
    { time: "2030-04-01T00:00:00.000+01:00", increase: "4" },`,
    to: `increase: "4.5067264574" },
    { time: "2030-03-31T00:00:00.000+00:00", increase: "2.47533632287" },
    { time: "2030-04-01T00:00:00.000+01:00", increase: "0.01793721973" },`,
  },
];

/** What only the release's tests need in order to run here. None of these may change what a test expects. */
export const HARNESS_EDITS: readonly Edit[] = [
  // The package `yaml` is no longer a dependency.
  ...["alarms.pages", "tls-recipes.pages"].map((name) => ({
    file: `test/integration/docs/${name}.test.ts`,
    from: 'from "yaml"',
    to: 'from "../../support/yaml.js"',
  })),
  {
    file: "test/integration/docs/edge-recipe.test.ts",
    from: '{ parseAllDocuments } from "yaml"',
    to: '{ parseAll as parseAllDocuments } from "../../support/yaml.js"',
  },
  {
    file: "test/integration/docs/edge-recipe.test.ts",
    from: ".map((document) => document.toJS())",
    to: "",
  },
  {
    // This keeps the node from asking another host for the keys of the page's made-up identity provider.
    file: "test/integration/access/tokens.pages.test.ts",
    from: "({ text }) => text)",
    to: '({ text }) => text.replace("--jwks-url https://login.example", "--jwks-url " + node.url))',
  },
];
