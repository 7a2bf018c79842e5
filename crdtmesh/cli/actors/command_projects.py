"""The Go and TypeScript projects of `crdtmesh new`, whose hosts a node starts with `--host-command`."""

from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from crdtmesh.cli.actors.sdk_copies import SdkCopy, go_sdk, typescript_sdk
from crdtmesh.cli.actors.templates import (
    CONTRACT_CALL,
    CONTRACT_TEMPLATE,
    UNIT_TEMPLATES,
    Interface,
    Project,
    contract_flags,
    page_call,
    page_files,
    render,
    text_of,
)


class _Language(NamedTuple):
    copy_sdk: Callable[[Path], SdkCopy]
    templates: dict[str, str]
    contract_templates: dict[str, str]  # these are added for a contract, or replace other templates
    page_templates: dict[str, str]  # likewise for a page
    actors: str  # the file that defines the actors
    command: str  # runs the host in the project's folder
    deployed_command: str  # runs the installed host
    after_change: str  # what to do after a change of the contract
    preparation: str = ""  # precedes the first `crdtmesh up`
    unit_part: str = ""


_LANGUAGES: Final = {
    "go": _Language(
        go_sdk,
        templates={
            ".gitignore": "go/ignore.in",
            "README.md": "go/README.md.in",
            "actors.go": "go/actors.go.in",
            "actors_test.go": "go/actors_test.go.in",
            "go.mod": "go/go.mod.in",
            "main.go": "go/main.go.in",
        },
        contract_templates={
            "actors.go": "go/contract/actors.go.in",
            "actors_test.go": "go/contract/actors_test.go.in",
            # What `go generate` writes in the project, so that `new` needs neither Go nor a network.
            "pb/guests.pb.go": "go/contract/guests.pb.go.in",
        },
        page_templates={"actors.go": "go/page/actors.go.in", "actors_test.go": "go/page/actors_test.go.in"},
        actors="actors.go",
        command="go run .",
        deployed_command="/opt/{name}/{name}",
        after_change="run `go generate`",
    ),
    "typescript": _Language(
        typescript_sdk,
        templates={
            ".gitignore": "typescript/ignore.in",
            "README.md": "typescript/README.md.in",
            "package.json": "typescript/package.json.in",
            "pnpm-workspace.yaml": "typescript/pnpm-workspace.yaml.in",
            "src/actors.test.ts": "typescript/actors.test.ts.in",
            "src/actors.ts": "typescript/actors.ts.in",
            "src/main.ts": "typescript/main.ts.in",
            "tsconfig.json": "typescript/tsconfig.json.in",
        },
        contract_templates={
            "src/actors.test.ts": "typescript/contract/actors.test.ts.in",
            "src/actors.ts": "typescript/contract/actors.ts.in",
            "package.json": "typescript/contract/package.json.in",
            # What `npm run generate` writes.
            "src/pb/guests.ts": "typescript/contract/guests.ts.in",
            "src/pb/complete/guests.ts": "typescript/contract/complete.ts.in",
            "src/pb/crdtmesh-contract.ts": "typescript/contract/crdtmesh-contract.ts.in",
        },
        page_templates={
            "src/actors.test.ts": "typescript/page/actors.test.ts.in",
            "src/actors.ts": "typescript/page/actors.ts.in",
        },
        actors="src/actors.ts",
        command="npm start",
        deployed_command="node --enable-source-maps /opt/{name}/dist/main.js",
        after_change="run `npm run generate`",
        preparation="npm install && ",
        unit_part="# Node.js uses memory protection keys.\nSystemCallFilter=@pkey\n",
    ),
}


def command_project(name: str, language: str, checkout: Path, interface: Interface) -> Project:
    """Returns a project in `go` or `typescript`, with a copy of the checkout's SDK."""
    chosen = _LANGUAGES[language]
    sdk = chosen.copy_sdk(checkout)
    templates = chosen.templates | UNIT_TEMPLATES
    first_call = f"crdtmesh invoke {name}/guests arrive ada"
    flags = deployed_flags = readme_part = ""
    if interface == "contract":
        templates |= CONTRACT_TEMPLATE | chosen.contract_templates
        first_call = CONTRACT_CALL
        flags = contract_flags(name, "protos")
        deployed_flags = contract_flags(name, f"/opt/{name}/protos")
        readme_part = text_of("contract/README.command.part.in", after_change=chosen.after_change)
    up = f"crdtmesh up {flags}--host-command '{chosen.command}'"
    actor, go_actor, typescript_actor, page = "guests", "newGuests()", "guests", {}
    if interface == "page":
        templates |= chosen.page_templates
        actor, go_actor, typescript_actor = "waiter", "newWaiter(mesh)", "waiter(mesh)"
        page = page_files(name, f'host_command = ["{chosen.command}"]')
        up, first_call = "crdtmesh up", page_call(name)
        deployed_flags = f"--www /opt/{name}/www "
        readme_part = text_of("page/README.part.in")
    files = render(
        templates,
        name=name,
        package="guests",  # of the contract; it is part of the generated Go code
        after_change=chosen.after_change,
        actor=actor,
        go_actor=go_actor,
        typescript_actor=typescript_actor,
        up=up,
        first_call=first_call,
        readme_part=readme_part,
        systemd_part=text_of("systemd.part.in"),
        deployed_flags=deployed_flags,
        host_flag=f'--host-command "{chosen.deployed_command.format(name=name)}"',
        unit_part=chosen.unit_part,
        **sdk.values,
    )
    return Project(name, files | page | sdk.files, chosen.actors, chosen.preparation + up, first_call)
