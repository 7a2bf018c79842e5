package crdtmesh

import (
	"context"
	"errors"
	"net"
	"testing"
)

func TestOnlyAPolicyThatNamesUnreachableRightsRetriesThem(t *testing.T) {
	stock := NewActor("stock", PNCounter)
	for action, on := range map[string]func(error) bool{
		"named":     func(err error) bool { return errors.Is(err, ErrRightsUnreachable) },
		"base":      func(err error) bool { return errors.Is(err, ErrInsufficientRights) },
		"most":      func(err error) bool { return !errors.Is(err, ErrSoldOut) },
		"panicking": func(err error) bool { return err.(*net.OpError).Timeout() },
		"all":       nil,
	} {
		stock.Handle(action, func(context.Context, *Counter, any) error { return nil })
		stock.Retry(action, Retry{Attempts: 3, On: on})
	}
	defined, err := stock.definition("shop")
	expectEqual(t, nil, err)
	expectEqual(t, `["named"]`, defined.declared.GetMetadata().GetTags()["crdtmesh.retry-unreachable"])
}
