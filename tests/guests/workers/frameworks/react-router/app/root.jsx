import { Outlet, Scripts } from "react-router";

export function Layout({ children }) {
  return (
    <html lang="en">
      <body>
        {children}
        <Scripts />
      </body>
    </html>
  );
}

export function ErrorBoundary({ error }) {
  return <h1>{error.status}</h1>;
}

export default function App() {
  return <Outlet />;
}
