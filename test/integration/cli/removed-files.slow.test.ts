/** Tests the installed program when its files are removed while it runs. */
import { cpSync, readFileSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { it, onTestFinished } from "vitest";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { startServer } from "../../../load/lib/server.ts";
import { addChosenPassword, expectChosenPassword } from "../../support/chosen-password.ts";
import { emptyFolder } from "./pseudo-terminal.ts";
import { PROGRAM } from "./support.ts";

/** Installs a copy of the program with LMDB's binary, and returns its folder. */
function installed(): string {
  const folder = emptyFolder();
  const [build = ""] = /program\/\w+/.exec(readFileSync(PROGRAM, "utf8")) ?? [];
  cpSync(join(dirname(PROGRAM), build), folder, { recursive: true });
  cpSync(join(repositoryRoot(), "node_modules/@lmdb"), join(folder, "node_modules/@lmdb"), {
    recursive: true,
  });
  return folder;
}

it("a node hashes passwords after an upgrade has removed its files", async () => {
  const folder = installed();
  const { child, http } = await startServer({
    dataDir: emptyFolder(),
    program: join(folder, "dist/jangada.js"),
  });
  onTestFinished(async () => void (await child.stop("SIGKILL")));
  rmSync(folder, { recursive: true });
  await addChosenPassword(http);
  await expectChosenPassword(http);
});
