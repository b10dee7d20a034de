/**
 * Code shared by the example back ends: helpers that call Jangada, and a minimal web server that stands in
 * for your framework.
 */
import { readdirSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { extname } from "node:path";
import { Jangada } from "jangada";

const { JANGADA_URL = "http://127.0.0.1:8080", JANGADA_USER, JANGADA_PASSWORD, PORT = "3000" } = process.env;
const AUTHORIZATION = `Basic ${Buffer.from(`${JANGADA_USER}:${JANGADA_PASSWORD}`).toString("base64")}`;
const TYPES = new Map([
  [".html", "text/html"],
  [".css", "text/css"],
  [".js", "text/javascript"],
]);
const FORM_BYTES_MAX = 65_536;

export const jangadaUrl = JANGADA_URL;

/** Creates a client that fails over between the comma-separated nodes of `JANGADA_URL`. */
export function connect() {
  const credentials = JANGADA_USER ? { user: JANGADA_USER, password: JANGADA_PASSWORD ?? "" } : {};
  return new Jangada(JANGADA_URL.split(","), credentials);
}

/**
 * Calls Jangada's HTTP API with the back end's credentials. Sends a POST if there is a body, and a GET
 * otherwise.
 * @param {string} path
 * @param {Record<string, string>} query
 * @param {string | object} [body]
 */
export async function jangada(path, query, body) {
  const isText = typeof body === "string";
  const response = await fetch(`${JANGADA_URL}${path}?${new URLSearchParams(query)}`, {
    method: body === undefined ? "GET" : "POST",
    headers: { Authorization: AUTHORIZATION, "Content-Type": isText ? "text/plain" : "application/json" },
    ...(body === undefined ? {} : { body: isText ? body : JSON.stringify(body) }),
  });
  const text = await response.text();
  if (!response.ok) throw new Error(`Jangada responded with ${response.status} to ${path}: ${text}`);
  return JSON.parse(text);
}

/**
 * A request handler. It returns a response, or writes to `http.response` itself.
 * @callback Route
 * @param {URLSearchParams} form The form in the body, or the query of a GET request.
 * @param {string} cookies
 * @param {Http} http
 * @returns {Response | Promise<Response | void>}
 */

/**
 * @typedef {object} Http
 * @property {import("node:http").IncomingMessage} request
 * @property {import("node:http").ServerResponse} response
 */

/** @param {string | URL} url */
export function file(url) {
  const headers = { "Content-Type": `${TYPES.get(extname(String(url)))}; charset=utf-8` };
  return async () => new Response(await readFile(new URL(url)), { headers });
}

/** Returns the routes that serve the client library's modules individually, for a page without a bundler. */
export function clientModules() {
  const folder = new URL(".", import.meta.resolve("jangada"));
  const names = readdirSync(folder).filter((name) => name.endsWith(".js"));
  return Object.fromEntries(names.map((name) => [`GET /jangada/${name}`, file(new URL(name, folder))]));
}

/** @param {Record<string, Route>} routes The handlers, keyed by method and path, such as "GET /". */
export function serve(routes) {
  routes["GET /style.css"] = file(new URL("style.css", import.meta.url));
  routes["GET /follow-stream.js"] = file(import.meta.resolve("jangada/follow"));
  const server = createServer(async (request, response) => {
    const result = await handleRequest(routes, { request, response }).catch((error) => {
      console.error(error);
      return new Response("The back end failed. Its log has the cause.", { status: 500 });
    });
    if (!result || response.headersSent) return;
    response.writeHead(result.status, Object.fromEntries(result.headers)).end(await result.text());
  });
  server.listen(Number(PORT), "localhost", () => console.log(`Open http://localhost:${PORT}`));
  server.on("error", ({ message }) => {
    console.error(`${message}. Choose another port with the variable PORT.`);
    process.exit(1);
  });
}

/**
 * Reads the request's form, and returns the response of the matching route.
 * @param {Record<string, Route>} routes
 * @param {Http} http
 */
async function handleRequest(routes, { request, response }) {
  const [path, query = ""] = (request.url ?? "").split(/\?(.*)/);
  const route = routes[`${request.method} ${path}`];
  if (route === undefined) return new Response("There is no such page.", { status: 404 });
  let form = request.method === "GET" ? query : "";
  for await (const chunk of request.setEncoding("utf8")) if (form.length <= FORM_BYTES_MAX) form += chunk;
  if (form.length > FORM_BYTES_MAX) return new Response("The text is too long.", { status: 413 });
  return route(new URLSearchParams(form), request.headers.cookie ?? "", { request, response });
}
