// Bundles src/ into dist/, which the broker embeds. With --check, fails if dist/ is out of date.
import { readFileSync } from "node:fs";
import { argv } from "node:process";
import { build } from "esbuild";

const check = argv.includes("--check");
const licenses = ["preact", "uplot"].map((name) => `${name}\n${readFileSync(`node_modules/${name}/LICENSE`, "utf8")}`);
const { outputFiles = [] } = await build({
  entryPoints: { console: "src/main.tsx" },
  outdir: "dist",
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2022",
  footer: { js: `/*!\n${licenses.join("\n").replaceAll("\r", "")}\n*/` },
  write: !check,
});
for (const { path, text } of outputFiles) {
  if (readFileSync(path, "utf8") !== text) throw new Error(`${path} is out of date; run npm run build`);
}
