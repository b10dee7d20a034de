/**
 * The pages of the node itself: the dashboard at / with the files that it is made of. They are read once, at the start; each has a route of its own,
 * so that no path can lead anywhere else.
 */
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { extname, join } from "node:path";
import type { FastifyInstance } from "fastify";
import { packageRoot } from "../../runtime/package-root.js";
import { requires } from "./access/requirement.js";

/** Where the build puts them. */
const PLACE = join("dist", "pages");

const TYPES: Readonly<Record<string, string>> = {
  ".html": "text/html; charset=utf-8",
  ".css": "text/css; charset=utf-8",
  ".js": "text/javascript; charset=utf-8",
  ".mjs": "text/javascript; charset=utf-8",
};

/** One file, ready to be sent. */
interface Page {
  readonly path: string;
  readonly bytes: Buffer;
  readonly headers: Readonly<Record<string, string>>;
}

const hashOf = (content: string | Buffer): string => createHash("sha256").update(content).digest("base64");

/**
 * What a page may do: load its own files and talk to this node (Content Security Policy 3). Of scripts that stand in it only those are run that were
 * there at the start.
 */
function policyOf(html: string): string {
  const inline = [...html.matchAll(/<script type="importmap">([\s\S]*?)<\/script>/g)];
  const scripts = inline.map(([, text = ""]) => `'sha256-${hashOf(text)}'`);
  return [
    "default-src 'none'",
    `script-src 'self' ${scripts.join(" ")}`,
    "style-src 'self'",
    "img-src data:",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ].join("; ");
}

function pageOf(directory: string, file: string): Page {
  const bytes = readFileSync(join(directory, file));
  const isHtml = extname(file) === ".html";
  return {
    // Pages have the names that people type.
    path: `/${file.replace(/^index\.html$|\.html$/, "")}`,
    bytes,
    headers: {
      "Content-Type": TYPES[extname(file)] ?? "application/octet-stream",
      // Asked for again each time, and sent again only after an upgrade.
      "Cache-Control": "no-cache",
      ETag: `"${hashOf(bytes)}"`,
      ...(isHtml
        ? { "Content-Security-Policy": policyOf(bytes.toString("utf8")), "Referrer-Policy": "no-referrer" }
        : {}),
    },
  };
}

function pages(): readonly Page[] {
  const root = packageRoot();
  if (root === null) return [];
  const directory = join(root, PLACE);
  if (!existsSync(directory)) return [];
  return readdirSync(directory, { recursive: true, encoding: "utf8" })
    .map((file) => file.replaceAll("\\", "/"))
    .filter((file) => extname(file) in TYPES)
    .map((file) => pageOf(directory, file));
}

/** Adds the routes of the pages; none where they were not built. */
export function addPageRoutes(app: FastifyInstance): void {
  for (const { path, bytes, headers } of pages()) {
    // Files are no part of the contract that /openapi.json is.
    app.get(path, requires("nothing", { hide: true }), async (request, reply) => {
      // Only OPTIONS may ask for that (RFC 9112, 3.2.4); the router takes it for the root.
      if (request.url === "*") return reply.callNotFound();
      reply.headers(headers);
      if (request.headers["if-none-match"] === headers["ETag"]) return reply.code(304).send();
      return reply.send(bytes);
    });
    // What a page is made of lies beside it, wherever a proxy has put that: with a slash too many it would be looked for below.
    if (!path.includes(".") && path !== "/") {
      app.get(`${path}/`, requires("nothing", { hide: true }), (_request, reply) =>
        reply.redirect(`..${path}`, 308),
      );
    }
  }
}
