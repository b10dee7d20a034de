/** Builds the client and the node for the model, unchanged or with a planted bug that the model must find. */
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { build, type Plugin } from "esbuild";
import { repositoryRoot } from "../../load/lib/paths.ts";
import { type ClientFactory, loadClient } from "../client-model/load-client.ts";
import type { ModelNode } from "./node.ts";

type Edit = readonly [file: string, right: string, wrong: string];

/** One bug for each event through which a watch must stay right. */
export const PLANTED = {
  gap: [
    "src/services/watches/watch.ts",
    "visibleValues(broker, this.#scope);",
    "visibleValues(broker, this.#scope).filter(({ position }) => after === null || position <= after || position > broker.messages.trimmedThrough(this.#scope.filters, 0));",
  ],
  expiry: ["src/services/watches/expiries.ts", "expired.push(due.message);", ""],
  deletion: [
    "src/state-machine/topics/retained.ts",
    "this.#noteChange(present.topic, present, undefined);",
    "",
  ],
  permissions: ["src/services/watches/watch.ts", "{ ...this.#scope, filters };", "this.#scope;"],
  restore: ["src/protocols/http/routes/stream-opening.ts", 'error.code === "invalid_cursor"', "false"],
  failover: ["clients/js/src/watching/retained-copy.ts", "checksum !== undefined &&", "false &&"],
  snapshot: ["src/replica/reading/message-reader.ts", "observer.replaced();", ""],
  transaction: [
    "src/protocols/http/stream/watch-format.ts",
    '? ""\n      : format.notice("ready"',
    '? format.notice("ready", { id: eventId(0) }) : format.notice("ready"',
  ],
  "slow client": ["src/services/watches/watch.ts", "if (missed.size > 0) this.#missed = missed;", ""],
  tabs: ["clients/js/src/watching/shared-watch.ts", "const round = isInStep ?", "const round = false ?"],
  "where, no longer met": [
    "src/services/watches/watch-group.ts",
    "isVisible(scope, before, fields.before)",
    "after === undefined",
  ],
  "where, in tabs": ["clients/js/src/tabs/tab-ports.ts", "    where,\n  ]", "]"],
  "reached, at a node that lags": [
    "src/protocols/http/stream/watch-plan.ts",
    "await caughtUp(context, () => context.broker.positionOf(id))",
    "Number.POSITIVE_INFINITY",
  ],
  "reached, after a restore": [
    "src/protocols/http/stream/watch-plan.ts",
    "))) return { lost: id };",
    "))) return { reached: id };",
  ],
  "reached, in another tab": ["clients/js/src/watching/shared-watch.ts", "questions.ask(message.id);", ";"],
  list: [
    "clients/js/src/watching/read-rounds.ts",
    "{ ...item, isReset: true,",
    "{ ...item, checksum: undefined, isReset: true,",
  ],
} as const satisfies Record<string, Edit>;

export interface Builds {
  readonly client: ClientFactory;
  readonly Node: typeof ModelNode;
}

export async function loadBuilds(bug?: keyof typeof PLANTED): Promise<Builds> {
  const root = repositoryRoot();
  const plugins = bug === undefined ? [] : [planting(root, PLANTED[bug])];
  const { outputFiles } = await build({
    entryPoints: [join(root, "test/watch-model/node.ts")],
    bundle: true,
    platform: "node",
    packages: "external",
    write: false,
    logLevel: "error",
    plugins,
  });
  const module = { exports: {} as { ModelNode: typeof ModelNode } };
  new Function("require", "module", outputFiles[0]!.text)(createRequire(join(root, "package.json")), module);
  return { client: await loadClient(root, plugins), Node: module.exports.ModelNode };
}

function planting(root: string, [file, right, wrong]: Edit): Plugin {
  const source = readFileSync(join(root, file), "utf8");
  if (!source.includes(right)) throw new Error(`${file} no longer has the code for a planted bug: ${right}`);
  return {
    name: "planted bug",
    setup: ({ onLoad }) =>
      onLoad({ filter: /\.ts$/ }, ({ path }) =>
        path === join(root, file) ? { contents: source.replace(right, wrong), loader: "ts" } : undefined,
      ),
  };
}
