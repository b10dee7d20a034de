/** Who may import whom, types included. ARCHITECTURE.md describes the layers, and `npm run check` applies these rules. */

/** From the bottom up. A layer imports only those before it. */
const LAYERS = [
  "common",
  "cluster",
  ...["base", "config", "state-machine", "commands", "store", "topics", "replica"].map((it) => `src/${it}`),
  ...["services", "protocols", "node", "embed", "cli"].map((it) => `src/${it}`),
];
const OURS = "^(src|cluster|common|clients|load|test)/";
const PRODUCT = "^(src|cluster|common)/";
const PURE = "^src/(state-machine|base/(access|codec|fields|limits|readings|topic-names))/";
/** The feature code that the dashboard shares with the node, and that therefore runs in browsers too. */
const PORTABLE = "^src/base/(readings|texts)/";

/** The replicated topic broker, apart from the `EXTRAS` that lie within these folders. */
const CORE = [
  "common",
  "cluster",
  "src/(base|config|state-machine|commands|store/state|topics|replica)",
  "src/services/(security|backup|repair|requests|trace|queues|shared-subscriptions)",
  "src/protocols/(listen|mqtt)",
];
/** The features that are built on the core. Transactions are among them because they can complete jobs. */
const EXTRAS = [
  "src/state-machine/(alarms|consumers|imports|pins|transactions)",
  "src/store/(series|summaries)",
  "src/services/(consumers|schedules)",
  "src/protocols/(bridge|webhook)",
];
/** The lists that register features, which are the only files of the core that may know the extras. */
const FEATURE_LISTS = ["src/state-machine/(features|command|state)"];

const under = (folders) => `^(${folders.join("|")})/`;
const exactly = (files) => `^(${files.join("|")})\\.ts$`;
const rule = (name, from, to) => ({ name, severity: "error", from, to });

module.exports = {
  forbidden: [
    ...LAYERS.map((layer, at) =>
      rule(
        "only-lower-layers",
        { path: under([layer]) },
        { path: PRODUCT, pathNot: under(LAYERS.slice(0, at + 1)) },
      ),
    ),
    rule("every-folder-is-a-layer", { path: PRODUCT, pathNot: under(LAYERS) }, {}),
    rule("no-circle-of-files", { path: "^(src|cluster|common|clients|load)/" }, { circular: true }),

    rule(
      "the-core-knows-no-extras",
      // The message reader is not a list. It passes a type of the store on to the series routes.
      {
        path: under(CORE),
        pathNot: [under(EXTRAS), exactly([...FEATURE_LISTS, "src/replica/reading/message-reader"])],
      },
      { path: [under(EXTRAS), exactly(["src/base/texts/notification-presets"])] },
    ),

    // A result must be the same on every node and every version of Node. Features name the type of the metrics.
    rule(
      "the-machine-is-pure",
      { path: PURE },
      { pathNot: [PURE, "^common/", "^src/base/(errors|runtime/metrics)\\.ts"] },
    ),
    rule(
      "a-feature's-data-knows-no-rules",
      { path: "^src/state-machine/[^/]+/[^/]+$" },
      { path: "^src/state-machine/([^/]+/rules/|(state|features|machine)\\.ts)" },
    ),
    rule(
      "raft-is-behind-the-replica",
      { path: "^src/", pathNot: "^src/(replica|services|node|cli)/" },
      { path: "^cluster/" },
    ),
    rule(
      "protocols-use-the-broker",
      { path: "^src/protocols/" },
      {
        path: "^src/(replica|store|commands)/|^src/state-machine/(machine|state)\\.ts|/rules/",
        pathNot:
          "^src/(replica/scheduling/|replica/(broker|cluster-control|peers/node-query)\\.ts|store/(message-store\\.ts|series/))",
      },
    ),
    rule(
      "mqtt-and-http-are-apart",
      { path: "^src/protocols/(mqtt|http)/" },
      { path: "^src/protocols/(mqtt|http)/", pathNot: "^src/protocols/$1/" },
    ),
    rule(
      "only-its-thread-loads-an-embedded-node",
      { path: "^src/embed/", pathNot: "jangada-thread" },
      { path: "^src/", pathNot: "^src/(embed|base|config)/|login-question" },
    ),

    // Clients and load programs see a node as its users do, over the network.
    rule(
      "clients-stand-alone",
      { path: "^clients/" },
      { path: OURS, pathNot: ["^(clients|common|src/embed)/", PORTABLE] },
    ),
    rule("portable-code-stands-alone", { path: PORTABLE }, { pathNot: [PORTABLE, "^common/"] }),
    rule("load-stands-alone", { path: "^load/" }, { path: OURS, pathNot: "^(load|clients/js|src/embed)/" }),
    rule("the-node-needs-no-client", { path: PRODUCT, pathNot: "^src/(cli|embed)/" }, { path: "^clients/" }),
    rule("the-product-needs-no-test", { path: PRODUCT }, { path: "^(load|test)/" }),

    rule("one-folder-knows-the-engine", { pathNot: "^cluster/engine/" }, { path: "@coaty/consensus" }),
    rule(
      "the-engine-is-behind-raft-core",
      { pathNot: "^cluster/engine/" },
      { path: "^cluster/engine/", pathNot: "/raft-core\\.ts" },
    ),
    rule("one-file-knows-lmdb", { pathNot: "/lmdb-state-store\\.ts" }, { path: "^(node_modules/)?lmdb" }),
    // An import that is not resolved would escape all other rules.
    rule("imports-lead-somewhere", { path: "\\.ts$" }, { couldNotResolve: true, path: "^\\." }),
  ],
  options: {
    tsPreCompilationDeps: true,
    doNotFollow: { path: "node_modules" },
    exclude: { path: "^clients/(js/dist|examples)/" },
    skipAnalysisNotInRules: true,
  },
};
