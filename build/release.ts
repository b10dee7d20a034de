/** `npm run release`: builds the files of a release. It publishes them only with `--publish`. See docs/contributing/releasing.md. */
import { parseArgs } from "node:util";
import { runCommand, typedPath } from "./command.ts";
import { buildParts, PARTS } from "./release/build-parts.ts";
import { publishRelease } from "./release/publish-release.ts";

/** The image is left out, because it needs buildah and a registry to pull its base image from. */
const DEFAULT_PARTS = PARTS.filter((part) => part !== "image");
const USAGE = `npm run release -- --out DIR [--only ${PARTS.join(",")}] [--node FILE]
npm run release -- --out DIR --publish

  --out DIR      where the files and SHA256SUMS go
  --only PARTS   build only these parts (default: ${DEFAULT_PARTS.join(",")})
  --node FILE    the Node that the .deb carries (default: the one that runs this command)
  --publish      build nothing, and publish the files in DIR under the names in packaging/names.json`;

function readOptions(): { out: string; parts: string[]; node: string; publish: boolean } {
  const text = { type: "string" } as const;
  const { values } = parseArgs({
    options: { out: text, only: text, node: text, publish: { type: "boolean" } },
  });
  if (!values.out) throw new Error("--out is missing; npm passes on only the options after --");
  const publish = values.publish === true;
  if (publish && (values.only ?? values.node) !== undefined)
    throw new Error("--publish builds nothing, so it takes neither --only nor --node");
  const parts = values.only?.split(",") ?? DEFAULT_PARTS;
  const unknown = parts.find((part) => !PARTS.includes(part));
  if (unknown !== undefined) throw new Error(`--only: there is no part "${unknown}"`);
  return { out: typedPath(values.out), parts, node: typedPath(values.node ?? process.execPath), publish };
}

await runCommand(USAGE, readOptions, (options) =>
  options.publish ? publishRelease(options.out) : buildParts(options),
);
