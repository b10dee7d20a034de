/** The Clients tab, which shows the client list, or the detail page of the client selected in the URL. */
import type { VNode } from "preact";
import { mayManage } from "../permissions.js";
import type { ViewProps } from "../view.js";
import { ClientList } from "./client-list.js";
import { ClientPage } from "./client-page.js";

export function ClientsView({ route, identity }: ViewProps): VNode {
  const props = { route, mayAct: mayManage(identity) };
  return route.client === "" ? <ClientList {...props} /> : <ClientPage key={route.client} {...props} />;
}
