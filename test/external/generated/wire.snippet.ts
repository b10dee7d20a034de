/** Generates the routes' TypeScript types, which the client and the dashboard use. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, it } from "vitest";
import { TYPES_START, WIRE_FILE, wireHead, wireSchemas } from "../../support/wire-types.ts";
import { scratch } from "../snippets/shell.ts";

/** The generator runs through npx, because it needs TypeScript 5, which npm cannot install beside our version. */
const GENERATOR = [
  ...[
    "--yes",
    "--prefix=.",
    "--package=openapi-typescript@7.13.0",
    "--package=typescript@5.9.3",
    "openapi-typescript",
  ],
  ...["--immutable", "--root-types", "--root-types-no-schema-prefix", "--default-non-nullable=false"],
];

it(`${WIRE_FILE} matches the output of openapi-typescript (--update regenerates it)`, async (context) => {
  const schemas = await wireSchemas();
  const generating = promisify(execFile)("npx", GENERATOR, { cwd: await scratch(context) });
  generating.child.stdin!.end(schemas);
  const { stdout } = await generating;
  const types = stdout
    .slice(stdout.indexOf(TYPES_START), stdout.indexOf("export type $defs"))
    // Remove the `@enum` and `@constant` JSDoc tags, which only repeat the type.
    .replace(/^ *(?:\/\*)?\* @(?:enum|constant).*\n/gm, "")
    .replace(/\/\*\*\n +\* (.*)\n +\*\//g, "/** $1 */");
  await expect(wireHead(schemas, types) + types).toMatchFileSnapshot(`../../../${WIRE_FILE}`);
});
