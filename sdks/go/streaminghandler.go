package crdtmesh

import (
	"fmt"
	"io"
	"reflect"
)

// streamingHandler is a handler that reads a stream of requests, sends a stream of responses, or does both.
type streamingHandler struct {
	function reflect.Value
	// The types of one request and one response; nil if there is none.
	request, response reflect.Type
	// The types of the parameters iter.Seq2[request, error] and func(response) error; nil if there is none.
	requests, send reflect.Type
}

// streamEnds connects a running streamingHandler with its caller.
type streamEnds interface {
	// receive returns the next request, or io.EOF after the last.
	receive() (reflect.Value, error)
	send(response any) error
}

// streamingHandlerOf returns nil unless the function has one of the streaming forms of [ActorType.Handle].
func streamingHandlerOf(function reflect.Value, state reflect.Type) *streamingHandler {
	if function.Kind() != reflect.Func {
		return nil
	}
	kind := function.Type()
	inputs, outputs := kind.NumIn(), kind.NumOut()
	if kind.IsVariadic() || inputs < 3 || kind.In(0) != contextType || kind.In(1) != state || outputs == 0 || kind.Out(outputs-1) != errorType {
		return nil
	}
	made := &streamingHandler{function: function}
	if last := kind.In(inputs - 1); isSend(last) {
		made.send, made.response = last, last.In(0)
		inputs--
	} else if outputs == 2 {
		made.response = kind.Out(0)
		outputs--
	}
	if inputs == 3 {
		if made.request = kind.In(2); isRequests(made.request) {
			made.requests, made.request = made.request, made.request.In(0).In(0)
		}
	}
	if inputs > 3 || outputs > 1 || made.requests == nil && made.send == nil {
		return nil
	}
	return made
}

func isSend(kind reflect.Type) bool {
	return kind.Kind() == reflect.Func && kind.NumIn() == 1 && kind.NumOut() == 1 && kind.Out(0) == errorType
}

func isRequests(kind reflect.Type) bool {
	return kind.Kind() == reflect.Func && kind.CanSeq2() && kind.In(0).In(1) == errorType
}

// call runs the function to its end.
func (h *streamingHandler) call(ctx *turnContext, state State, ends streamEnds) (any, error) {
	arguments := []reflect.Value{reflect.ValueOf(ctx), reflect.ValueOf(state)}
	if h.requests != nil {
		arguments = append(arguments, reflect.MakeFunc(h.requests, func(given []reflect.Value) []reflect.Value {
			h.iterate(ends, given[0])
			return nil
		}))
	} else if h.request != nil {
		request, err := ends.receive()
		if err != nil {
			return nil, err
		}
		arguments = append(arguments, request)
	}
	if h.send != nil {
		arguments = append(arguments, reflect.MakeFunc(h.send, func(given []reflect.Value) []reflect.Value {
			return []reflect.Value{errorValue(ends.send(given[0].Interface()))}
		}))
	}
	return resultOf(h.function.Call(arguments))
}

// iterate passes the requests to the body of a range loop. An error ends them, so that a cancelled call does not look
// like a complete stream.
func (h *streamingHandler) iterate(ends streamEnds, yield reflect.Value) {
	for {
		request, err := ends.receive()
		if err == io.EOF {
			return
		}
		if err != nil {
			request = reflect.Zero(h.request)
		}
		if wantsMore := yield.Call([]reflect.Value{request, errorValue(err)})[0].Bool(); !wantsMore || err != nil {
			return
		}
	}
}

func errorValue(err error) reflect.Value { return reflect.ValueOf(&err).Elem() }

// run runs a step of a contract's stream. In an ordinary call, the argument is the only request.
func (h *streamingHandler) run(turn *task, state State) (any, error) {
	if turn.step != nil {
		return turn.step.run(turn)
	}
	if h.send != nil {
		return nil, fmt.Errorf("%s answers with a stream; call it through a contract's streaming method", turn.action)
	}
	ends := &sliceEnds{}
	if turn.typeURL != "" {
		request, err := turn.argument(h.request)
		if err != nil {
			return nil, err
		}
		ends.requests = append(ends.requests, request)
	}
	return h.call(turn.context, state, ends)
}

// runOnSlices runs a whole call in one turn of a [TestActor], with a slice in place of each stream.
func (h *streamingHandler) runOnSlices(turn *task, state State) (any, error) {
	requests, err := h.requestsIn(turn)
	if err != nil {
		return nil, err
	}
	ends := &sliceEnds{context: turn.context, requests: requests}
	if h.send == nil {
		return h.call(turn.context, state, ends)
	}
	ends.responses = reflect.Zero(reflect.SliceOf(h.response))
	_, err = h.call(turn.context, state, ends)
	return ends.responses.Interface(), err
}

func (h *streamingHandler) requestsIn(turn *task) (requests []reflect.Value, err error) {
	if h.request == nil {
		return nil, nil
	}
	if h.requests == nil {
		request, err := turn.argument(h.request)
		return []reflect.Value{request}, err
	}
	all, err := turn.argument(reflect.SliceOf(h.request))
	if err != nil {
		return nil, err
	}
	for _, request := range all.Seq2() {
		requests = append(requests, request)
	}
	return requests, nil
}

// sliceEnds are the ends of a call whose requests are known at its start, and whose responses are collected.
type sliceEnds struct {
	context   *turnContext
	requests  []reflect.Value
	responses reflect.Value
}

func (e *sliceEnds) receive() (reflect.Value, error) {
	if len(e.requests) == 0 {
		return reflect.Value{}, io.EOF
	}
	request := e.requests[0]
	e.requests = e.requests[1:]
	return request, nil
}

// send keeps a copy, because the handler may change the response and send it again.
func (e *sliceEnds) send(response any) error {
	typeURL, payload, err := encodePayload(response)
	if err != nil {
		return err
	}
	copied := reflect.New(e.responses.Type().Elem())
	if err := decodePayload(typeURL, payload, copied.Interface()); err != nil {
		return err
	}
	e.responses = reflect.Append(e.responses, copied.Elem())
	return e.context.Err()
}
