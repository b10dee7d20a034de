/**
 * The back end of a chat with private rooms. It never calls Jangada. It only signs tokens that list the user's
 * rooms, and the page uses them to publish and subscribe.
 */
import { createHmac, randomUUID } from "node:crypto";
import { clientModules, file, jangadaUrl, serve } from "../back-end.js";

const { TOKEN_KEY, TOKEN_SECONDS = "60" } = process.env;
if (!TOKEN_KEY) throw new Error("Set TOKEN_KEY to the secret that you gave to `jangada issuer add`.");
const key = TOKEN_KEY;

/** The rooms, with the users who may join each and those who have. This stands in for your database. */
const ROOMS = [
  { name: "general", invited: ["Ana", "Bia", "Caio"], members: new Set() },
  { name: "sailing", invited: ["Ana", "Bia"], members: new Set() },
  { name: "surprise", invited: ["Bia", "Caio"], members: new Set() },
];
/**
 * Maps each session cookie to its user. This stands in for your own authentication, and asks for no password.
 * @type {Map<string, string>}
 */
const sessions = new Map();

/** @param {string} cookies */
function sessionOf(cookies) {
  return /(?:^|; )chat-session=([\w-]+)/.exec(cookies)?.[1] ?? "";
}

/**
 * Returns a JWT with which `user` may read and write the rooms that they have joined. Any JWT library can do this.
 * @param {string} user
 */
function tokenOf(user) {
  // The permission `publisher` shows who wrote a message, but only in rooms that the user may read.
  const grants = [{ right: "publisher", filter: "rooms/+" }];
  for (const { name, members } of ROOMS) {
    const filter = `rooms/${name}`;
    if (members.has(user)) grants.push({ right: "read", filter }, { right: "write", filter });
  }
  // A token cannot be taken back, so its lifetime is how long a user who was removed can keep reading.
  const exp = Math.floor(Date.now() / 1_000) + Number(TOKEN_SECONDS);
  const parts = [{ alg: "HS256" }, { iss: "chat", aud: "jangada", sub: user, exp, grants }];
  const body = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${body}.${createHmac("sha256", key).update(body).digest("base64url")}`;
}

serve({
  "GET /": file(new URL("index.html", import.meta.url)),
  "GET /page.js": file(new URL("page.js", import.meta.url)),
  "GET /nodes": () => Response.json(jangadaUrl.split(",")),
  ...clientModules(),

  "POST /login": (form) => {
    const user = form.get("user") ?? "";
    if (!ROOMS.some(({ invited }) => invited.includes(user)))
      return new Response("There is no such user.", { status: 403 });
    const session = randomUUID();
    sessions.set(session, user);
    const cookie = `chat-session=${session}; HttpOnly; SameSite=Strict`;
    return new Response(null, { status: 303, headers: { Location: "/", "Set-Cookie": cookie } });
  },

  "POST /logout": (_form, cookies) => {
    sessions.delete(sessionOf(cookies));
    return new Response(null, { status: 303, headers: { Location: "/" } });
  },

  // Returns a new token, after joining or leaving the room in the optional field `join` or `leave`.
  "POST /token": (form, cookies) => {
    const user = sessions.get(sessionOf(cookies));
    if (user === undefined) return new Response("Log in first.", { status: 401 });
    const open = ROOMS.filter(({ invited }) => invited.includes(user));
    const room = open.find(({ name }) => name === (form.get("join") ?? form.get("leave")));
    if (form.size > 0 && room === undefined) return new Response("You are not invited.", { status: 403 });
    if (form.has("join")) room?.members.add(user);
    else room?.members.delete(user);
    const rooms = open.map(({ name, members }) => ({ name, isMember: members.has(user) }));
    return Response.json({ user, rooms, token: tokenOf(user) });
  },
});
