# `make` builds both services against the SDKs of this checkout, and starts a node with all three hosts.
SDK := ../../sdks/typescript

.PHONY: up hosts
up: hosts
	crdtmesh up $(FLAGS)

hosts: $(SDK)/node_modules menu/node_modules
	crdtmesh classes canteen.proto --go_out=till/pb
	cd till && go build -o ../build/till
	cd $(SDK) && npm run build
	cd menu && npm run build

$(SDK)/node_modules:
	cd $(SDK) && npm ci --prefer-offline --no-audit

menu/node_modules:
	cd menu && npm install --prefer-offline --no-audit --no-package-lock
