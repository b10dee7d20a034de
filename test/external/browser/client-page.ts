/** Serves a page that loads the JavaScript client and MQTT.js through an import map, without a bundler. */
import { readFileSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { join } from "node:path";
import { builtFile, repositoryRoot } from "../../../load/lib/paths.ts";

const PAGE = `<!doctype html>
<title>jangada</title>
<script type="importmap">
  {
    "imports": {
      "@jangada/client": "/client/index.js",
      "mqtt": "/mqtt/mqtt.esm.js"
    }
  }
</script>
`;

/** Serves the page at `/` and its modules, on a port of its own. */
export async function serveClientPage(): Promise<{ readonly server: Server; readonly origin: string }> {
  const roots: Readonly<Record<string, string>> = {
    client: builtFile("client"),
    mqtt: join(repositoryRoot(), "node_modules", "mqtt", "dist"),
  };
  const server = createServer((request, response) => {
    const [, name = "", ...path] = (request.url ?? "").split("/");
    const root = roots[name];
    if (root === undefined) {
      response.writeHead(name === "" ? 200 : 404, { "content-type": "text/html" }).end(PAGE);
      return;
    }
    response.writeHead(200, { "content-type": "text/javascript" }).end(readFileSync(join(root, ...path)));
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("the page is not served");
  return { server, origin: `http://127.0.0.1:${address.port}` };
}
