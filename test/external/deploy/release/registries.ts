/** Runs an npm registry and an OCI registry on loopback. Both need credentials for publishing, as the real ones do. */
import { chmodSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Child } from "../../../../load/lib/children.ts";
import { freePort } from "../../../../load/lib/support.ts";
import { sh } from "../../install/support.ts";

const VERDACCIO = "verdaccio@6.10.4";
const START_MS_MAX = 120_000;
export const USER = "owner";
export const PASSWORD = "rehearsal-password";

/** Starts a registry for the scope `@rehearsal`, and resolves with the lines of an .npmrc that use it. */
export async function startNpmRegistry(
  folder: string,
): Promise<{ child: Child; settings: string; token: string }> {
  const host = `127.0.0.1:${await freePort()}`;
  await sh(folder, `npm install --ignore-scripts --prefix . ${VERDACCIO}`);
  const config = {
    storage: "storage",
    auth: { htpasswd: { file: "users" } },
    packages: { "@rehearsal/*": { access: "$all", publish: "$authenticated" } },
    max_body_size: "50mb",
    log: { type: "stdout", level: "warn" },
  };
  writeFileSync(join(folder, "config.yaml"), JSON.stringify(config));
  const args = ["node_modules/verdaccio/bin/verdaccio", "--config", "config.yaml", "--listen", host];
  const child = await Child.start(process.execPath, args, { cwd: folder });
  await child.waitForLine(
    (line) => line.includes("http address") || undefined,
    START_MS_MAX,
    "verdaccio listens",
  );
  const response = await fetch(`http://${host}/-/user/org.couchdb.user:${USER}`, {
    method: "PUT",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ name: USER, password: PASSWORD }),
  });
  const { token } = (await response.json()) as { token: string };
  return {
    child,
    settings: `@rehearsal:registry=http://${host}/\n`,
    token: `//${host}/:_authToken=${token}\n`,
  };
}

/** Starts a registry with TLS. Clients trust it if `SSL_CERT_FILE` is `certificate`. */
export async function startOciRegistry(
  folder: string,
): Promise<{ child: Child; host: string; certificate: string }> {
  const host = `127.0.0.1:${await freePort()}`;
  await sh(
    folder,
    `openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=rehearsal -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem &&
     htpasswd -Bbc users ${USER} ${PASSWORD}`,
  );
  const config = {
    version: 0.1,
    storage: { filesystem: { rootdirectory: join(folder, "storage") } },
    http: { addr: host, tls: { certificate: "cert.pem", key: "key.pem" } },
    auth: { htpasswd: { realm: "rehearsal", path: "users" } },
  };
  writeFileSync(join(folder, "config.yaml"), JSON.stringify(config));
  const child = await Child.start("docker-registry", ["serve", "config.yaml"], { cwd: folder });
  await child.waitForLine(
    (line) => line.includes("listening on") || undefined,
    START_MS_MAX,
    "the registry listens",
  );
  return { child, host, certificate: join(folder, "cert.pem") };
}

/**
 * A stand-in for `gh release`, which keeps one release in its own folder. An upload fails while the file `outage`
 * exists there. As with an immutable release, it also fails once the release is published.
 */
const GH = `#!/bin/sh
set -eu
cd "$(dirname "$0")"
echo "$2" >> calls
case "$2" in
  view) cat state 2> /dev/null || { echo "release not found" >&2; exit 1; } ;;
  create) mkdir assets; echo '{"isDraft":true}' > state
    for word; do case "$word" in --notes-file=*) cp "\${word#*=}" notes ;; esac; done ;;
  upload) grep -q true state; test ! -e outage || { echo "HTTP 502" >&2; exit 1; }
    for word; do case "$word" in /*) cp "$word" assets ;; esac; done ;;
  edit) echo '{"isDraft":false}' > state ;;
esac
`;

/** Writes the stand-in for `gh` into a folder, which then has to be first on the PATH. */
export function writeGitHubStandIn(folder: string): void {
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, "gh"), GH);
  chmodSync(join(folder, "gh"), 0o755);
}
