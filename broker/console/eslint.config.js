import js from "@eslint/js";
import ts from "typescript-eslint";

export default [
  { ignores: ["dist", "target"] },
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
