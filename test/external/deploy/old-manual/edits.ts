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
    row: /eventsource-parser/,
    file: "clients/examples/back-end.js",
    from: '"GET /eventsource-parser.js": file(import.meta.resolve("eventsource-parser")),',
    to: "",
  },
  ...["chat", "thermostats"].map((app) => ({
    row: /eventsource-parser/,
    file: `clients/examples/${app}/index.html`,
    from: ', "eventsource-parser": "/eventsource-parser.js"',
    to: "",
  })),
];

/** What only the release's tests need in order to run here. None of these may change what a test expects. */
export const HARNESS_EDITS: readonly Edit[] = [];
