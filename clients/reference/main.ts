/**
 * The API reference page at /docs. It renders /openapi.json with Swagger UI, which can send test requests to
 * this node.
 */

/** Swagger UI is a plain script that defines this global. */
declare const SwaggerUIBundle: (options: {
  readonly url: string;
  readonly dom_id: string;
  readonly deepLinking: boolean;
  readonly defaultModelsExpandDepth: number;
}) => unknown;

/**
 * The subset of the DOM that this file uses. It is declared here because the file is also compiled without
 * the DOM types.
 */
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
  // Hide the list of schemas, because each schema is already shown with the routes that use it.
  defaultModelsExpandDepth: -1,
});

/** Shows which user "Try it out" requests are sent as. They use the dashboard's session cookie. */
async function showIdentity(): Promise<void> {
  const { open, user } = (await (await fetch("login")).json()) as { open?: boolean; user: string | null };
  document
    .getElementById("user")
    ?.replaceChildren(user === null ? "You are not logged in." : `Requests are made as ${user}.`);
  document.getElementById("login")?.toggleAttribute("hidden", open !== false);
}

// Refresh the line that says who is logged in. Ignore errors, because the API reference page is usable
// without it.
const look = (): Promise<void> => showIdentity().catch(() => undefined);
addEventListener("focus", look);
void look();
