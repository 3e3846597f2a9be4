import js from "@eslint/js";
import ts from "typescript-eslint";

export default [
  { ignores: ["dist", ".tests"] },
  js.configs.recommended,
  ...ts.configs.strict,
  {
    rules: {
      "no-restricted-syntax": [
        "error",
        { selector: "[name=/innerHTML|outerHTML|insertAdjacentHTML/i]", message: "Render cluster data as text." },
      ],
    },
  },
];
