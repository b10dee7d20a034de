/** The `prepack` of @jangada/client: copies the built client to where its package.json expects it, with its licence and SBOM. */
import "./prepare.ts";
import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { DIST, MODULES, manifestOf, ROOT, writeText } from "./files.ts";
import { npmComponent, SBOM_FILE, sbomText } from "./sbom.ts";

const client = join(ROOT, "clients", "js");
const target = join(client, "dist");
rmSync(target, { recursive: true, force: true });
cpSync(join(DIST, "client"), target, { recursive: true });
cpSync(join(ROOT, "LICENSE"), join(target, "LICENSE"));
// This library is bundled into the client.
const parser = npmComponent(manifestOf(join(MODULES, "eventsource-parser")));
writeText(join(target, SBOM_FILE), sbomText(npmComponent(manifestOf(client)), [parser]));
