/** Tests that the package installs and runs. This quick test runs on every change; packages.test.ts covers other ways to install. */
import { join } from "node:path";
import { it } from "vitest";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { expectEmbeddable } from "./embedded.ts";
import { emptyFolder, expectWorking, projectWith, serve, sh } from "./support.ts";

it("the package installs, and runs both standalone and embedded", async () => {
  const folder = emptyFolder();
  const name = await sh(repositoryRoot(), `npm pack --silent --pack-destination '${folder}'`);
  const project = await projectWith(join(folder, name));
  await expectWorking(await serve(project, "npx --no -- jangada"));
  await expectEmbeddable(project);
});
