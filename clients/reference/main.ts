/** The reference page at /docs: shows /openapi.json and sends trial requests to this node. */

/** Swagger UI is a plain script that defines this global. */
declare const SwaggerUIBundle: (options: {
  readonly url: string;
  readonly dom_id: string;
  readonly deepLinking: boolean;
  readonly defaultModelsExpandDepth: number;
}) => unknown;

/** As much of the page as is used: this file is also compiled without a browser's types. */
declare const document: {
  getElementById(
    id: string,
  ): { replaceChildren(text: string): void; toggleAttribute(name: string, isSet: boolean): void } | null;
};
declare function addEventListener(type: "focus", listener: () => unknown): void;

SwaggerUIBundle({
  url: "openapi.json",
  dom_id: "#reference",
  deepLinking: true,
  // Bodies are shown where they are used; the list of all of them says nothing more.
  defaultModelsExpandDepth: -1,
});

/** "Try it out" sends the cookie of the dashboard's login. */
async function showLogin(): Promise<void> {
  const { open, user } = (await (await fetch("login")).json()) as { open?: boolean; user: string | null };
  document
    .getElementById("user")
    ?.replaceChildren(user === null ? "You are not logged in." : `Requests are made as ${user}.`);
  document.getElementById("login")?.toggleAttribute("hidden", open !== false);
}

// Without an answer the reference can still be read.
const look = (): Promise<void> => showLogin().catch(() => undefined);
addEventListener("focus", look);
void look();
