import { defineConfig } from "vitepress";
import { pageOf, SECTIONS, SUMMARY } from "../contents.js";

/** VitePress sends these functions to the browser as text, so they can use nothing outside themselves. */
const miniSearch = {
  options: {
    /** The verb in "back up" or "log in" is the same word as its noun. */
    tokenize: (text) => text.replace(/\b(back|set|log) (up|in|out)\b/gi, "$1$2").split(/[\s\p{Z}\p{P}]+/u),
    /** People type whole questions. This drops their filler words, and the endings in which "refused" and "refuses" differ. HTTPS stays apart from HTTP. */
    processTerm: (term) => {
      const synonyms = new Map([
        ["docker", "container"],
        ["ram", "memory"],
        ["ssl", "tls"],
      ]);
      const word = synonyms.get(term.toLowerCase()) ?? term.toLowerCase();
      const filler =
        /^(a|an|and|are|be|can|do|does|enable|for|how|i|in|is|it|me|my|of|on|or|the|to|too|what|when|where|which|why|with)$/;
      return filler.test(word) ? null : word.replace(/(?<=\w{3})(ing|ed|es|e|(?<!s|http|mqtt)s)$/, "");
    },
  },
  searchOptions: {
    fuzzy: (term) => (term.length > 5 ? 0.2 : false),
    /** A guide answers a question better than the reference, and that better than a page for contributors. */
    boostDocument: (id) => {
      if (
        /\/(internals|contributing|packaging|src\/|ARCHITECTURE|CONTRIBUTING|CHANGELOG|RELIABILITY|RESULTS)/.test(
          id,
        )
      )
        return 0.2;
      return /\/(reference|clients)\//.test(id) ? 0.5 : 1;
    },
  },
};

export default defineConfig({
  title: "Jangada",
  description: SUMMARY,
  srcDir: "pages",
  outDir: "dist",
  metaChunk: true,
  ignoreDeadLinks: "localhostLinks",
  markdown: {
    // The pages are GitHub's Markdown: they use its anchors, and braces are text.
    anchor: {
      slugify: (heading) =>
        heading
          .toLowerCase()
          .replace(/[^\w -]/g, "")
          .replaceAll(" ", "-"),
    },
    attrs: { disable: true },
    languageAlias: { haproxy: "ini" },
    config(md) {
      md.core.ruler.push("code", ({ tokens }) => {
        for (const token of tokens) {
          // An indented block is a command. As a fence it gets colours and a button for copying.
          if (token.type === "code_block") Object.assign(token, { type: "fence", info: "sh" });
          for (const child of token.children ?? [])
            if (child.type === "code_inline") child.attrSet("v-pre", "");
        }
      });
    },
  },
  themeConfig: {
    nav: [
      { text: "Manual", link: "/docs/" },
      { text: "Troubleshooting", link: "/docs/operations/troubleshooting" },
    ],
    sidebar: SECTIONS.map(({ title, pages }, at) => ({
      text: title,
      collapsed: at > 0,
      items: pages.map(({ title, file }) => ({ text: title, link: `/${pageOf(file)}` })),
    })),
    outline: [2, 3],
    search: { provider: "local", options: { detailedView: true, miniSearch } },
  },
});
