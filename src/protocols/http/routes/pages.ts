/**
 * Serves the node's built-in web pages: the dashboard at / and its assets. The files are read once at
 * startup, so a request path is never used to access the disk.
 */
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { extname, join } from "node:path";
import type { FastifyInstance, FastifyReply, FastifyRequest } from "fastify";
import { packageRoot } from "../../../base/runtime/package.ts";

/** The build's output directory for pages. */
const PAGES_DIRECTORY = join("dist", "pages");
const ASSETS = "/assets/";
/** The module `jangada/follow`. A page of any origin may import it, because a ticket works on any origin. */
const FOLLOW_STREAM_FILE = "assets/follow-stream.js";

const TYPES: Readonly<Record<string, string>> = {
  ".html": "text/html; charset=utf-8",
  ".css": "text/css; charset=utf-8",
  ".js": "text/javascript; charset=utf-8",
};

/** A static file in memory, with its URL path and response headers. */
interface Page {
  readonly path: string;
  readonly bytes: Buffer;
  readonly headers: Readonly<Record<string, string>>;
}

const hashOf = (content: Buffer): string => createHash("sha256").update(content).digest("base64");

/** A Content Security Policy that allows only the node's own files and API. */
function policyOf(file: string): string {
  return [
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self'",
    "img-src data:",
    "connect-src 'self'",
    "base-uri 'none'",
    // The dashboard downloads a backup by submitting a form in a hidden frame.
    ...(file === "index.html" ? ["form-action 'self'", "frame-src 'self'"] : ["form-action 'none'"]),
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
      // Browsers must revalidate on every use. The ETag changes only when the node is upgraded.
      "Cache-Control": "no-cache",
      ETag: `"${hashOf(bytes)}"`,
      ...(file === FOLLOW_STREAM_FILE && { "Access-Control-Allow-Origin": "*" }),
      ...(isHtml && { "Content-Security-Policy": policyOf(file), "Referrer-Policy": "no-referrer" }),
    },
  };
}

function pages(): readonly Page[] {
  const root = packageRoot();
  if (root === null) return [];
  const directory = join(root, PAGES_DIRECTORY);
  if (!existsSync(directory)) return [];
  return readdirSync(directory, { recursive: true, encoding: "utf8" })
    .map((file) => file.replaceAll("\\", "/"))
    .filter((file) => extname(file) in TYPES)
    .map((file) => pageOf(directory, file));
}

function send(page: Page | undefined, request: FastifyRequest, reply: FastifyReply): void {
  // The target `*` is only for OPTIONS (RFC 9112, 3.2.4), but the router treats it as the root.
  if (page === undefined || request.url === "*") reply.callNotFound();
  else if (request.headers["if-none-match"] === page.headers["ETag"])
    reply.headers(page.headers).code(304).send();
  else reply.headers(page.headers).send(page.bytes);
}

/**
 * Registers the routes for the built-in web pages. Returns the URL paths of all their files, or no paths if
 * the pages were not built.
 */
export function addPageRoutes(app: FastifyInstance): Iterable<string> {
  const byPath = new Map(pages().map((page) => [page.path, page]));
  const options = () => ({ config: { requires: "nothing" } }) as const;
  // Use one route for all assets, because Fastify compiles code for each route at startup.
  app.get<{ Params: { "*": string } }>(`${ASSETS}*`, options(), (request, reply) =>
    send(byPath.get(ASSETS + request.params["*"]), request, reply),
  );
  for (const [path, page] of byPath) {
    if (path.startsWith(ASSETS)) continue;
    app.get(path, options(), (request, reply) => send(page, request, reply));
    // Redirect `/page/` to `/page`. With the trailing slash, the page's relative URLs would resolve to the
    // wrong directory.
    if (path !== "/") app.get(`${path}/`, options(), (_request, reply) => reply.redirect(`..${path}`, 308));
  }
  return byPath.keys();
}
