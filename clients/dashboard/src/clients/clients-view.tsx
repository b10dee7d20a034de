/** The Clients tab, which shows the client list, or the client or the trace that the URL selects. */
import type { VNode } from "preact";
import { mayManage, mayMonitor } from "../permissions.ts";
import { hashOf } from "../route.ts";
import type { ViewProps } from "../view.ts";
import { ClientList } from "./client-list.tsx";
import { ClientPage } from "./client-page.tsx";
import { TracePage } from "./trace-page.tsx";

export function ClientsView({ route, identity }: ViewProps): VNode {
  if (route.trace !== "")
    return <TracePage key={hashOf("clients", route)} route={route} seesAll={mayMonitor(identity)} />;
  if (route.client === "") return <ClientList route={route} identity={identity} />;
  return <ClientPage key={route.client} route={route} mayAct={mayManage(identity)} />;
}
