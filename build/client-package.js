/** The `prepack` of @jangada/client: copies the built client and the licence to where its package.json expects them. */
import "./prepare.js";
import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { DIST, ROOT } from "./files.js";

const target = join(ROOT, "clients", "js", "dist");
rmSync(target, { recursive: true, force: true });
cpSync(join(DIST, "client"), target, { recursive: true });
cpSync(join(ROOT, "LICENSE"), join(target, "LICENSE"));
