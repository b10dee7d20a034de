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

/** The build's output directory for pages. */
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

/** A Content Security Policy that allows only the node's own files and API, and the page's inline import maps. */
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
    // HTML pages are served without their extension.
    path: `/${file.replace(/^index\.html$|\.html$/, "")}`,
    bytes,
    headers: {
      "Content-Type": TYPES[extname(file)] ?? "application/octet-stream",
      // Revalidated each time; the ETag changes only with an upgrade.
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
    // Static files are left out of /openapi.json.
    app.get(path, requires("nothing", { hide: true }), async (request, reply) => {
      // The target `*` is only for OPTIONS (RFC 9112, 3.2.4), but the router treats it as the root.
      if (request.url === "*") return reply.callNotFound();
      reply.headers(headers);
      if (request.headers["if-none-match"] === headers["ETag"]) return reply.code(304).send();
      return reply.send(bytes);
    });
    // Pages load their files by relative URLs, which a trailing slash would break.
    if (!path.includes(".") && path !== "/") {
      app.get(`${path}/`, requires("nothing", { hide: true }), (_request, reply) =>
        reply.redirect(`..${path}`, 308),
      );
    }
  }
}
